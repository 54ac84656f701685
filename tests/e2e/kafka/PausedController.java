// Starts a Kafka controller in two steps, on commands from stdin: java PausedController FILE CLUSTER_ID
// "read" checks meta.properties, "start" takes the lock and opens the log, and "format" runs the storage tool.
// Each prints "result ok", or "result" and its error.
import java.io.FileReader;
import java.util.Properties;
import java.util.Scanner;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import kafka.tools.StorageTool;
import org.apache.kafka.common.utils.Time;

public class PausedController {
    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.load(new FileReader(arguments[0]));
        String[] format = {"format", "-c", arguments[0], "-t", arguments[1], "--ignore-formatted"};
        KafkaRaftServer server = null;
        for (Scanner input = new Scanner(System.in); input.hasNext(); ) {
            try {
                switch (input.next()) {
                    case "read" -> server = new KafkaRaftServer(KafkaConfig.fromProps(settings, false), Time.SYSTEM);
                    case "start" -> server.startup();
                    default -> StorageTool.execute(format, System.out);
                }
                System.out.println("result ok");
            } catch (Throwable error) {
                System.out.println("result " + error);
            }
        }
        Runtime.getRuntime().halt(0);
    }
}
