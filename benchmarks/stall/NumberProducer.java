// Sends a message for each line "PARTITION NUMBER" of stdin: java NumberProducer.java PROPERTIES TOPIC
// Prints the line when the message is acknowledged, and exits with code 1 if it cannot be delivered.
import java.io.BufferedReader;
import java.io.FileReader;
import java.io.InputStreamReader;
import java.util.Properties;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

public class NumberProducer {
    public static void main(String[] arguments) throws Exception {
        var settings = new Properties();
        settings.load(new FileReader(arguments[0]));
        String key = settings.getProperty("client.id");
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
            String[] fields = line.split(" ");
            var message = new ProducerRecord<>(arguments[1], Integer.valueOf(fields[0]), key, fields[1]);
            producer.send(message, (metadata, error) -> report(line, error));
        });
    }

    static void report(String line, Exception error) {
        if (error != null) {
            error.printStackTrace();
            System.exit(1);
        }
        System.out.println(line);
    }
}
