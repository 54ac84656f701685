// The clients of `quorate migrate demo --kafka`. It uses only what every release from 2.0 on has.
//   java Orders.java BOOTSTRAP write COUNT read COUNT …
// "write" adds orders, and creates their topic if it is missing. "read" prints orders as the group reads and commits them.
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

public class Orders {
    static final String TOPIC = "orders";
    static final int PARTITIONS = 3, REPLICAS = 2;
    static final Duration WITHIN = Duration.ofMinutes(3);

    public static void main(String[] words) throws Exception {
        for (int i = 1; i < words.length; i += 2) {
            Properties settings = new Properties();
            settings.put("bootstrap.servers", words[0]);
            int count = Integer.parseInt(words[i + 1]);
            if (words[i].equals("write")) write(settings, count);
            else read(settings, count);
        }
    }

    static void write(Properties settings, int count) throws Exception {
        try (AdminClient admin = AdminClient.create(settings)) {
            while (admin.describeCluster().nodes().get().size() < REPLICAS) Thread.sleep(200);
            if (!admin.listTopics().names().get().contains(TOPIC))
                admin.createTopics(List.of(new NewTopic(TOPIC, PARTITIONS, (short) REPLICAS))).all().get();
        }
        settings.putAll(Map.of("acks", "all", "enable.idempotence", "true"));
        try (Producer<String, String> producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            List<String> orders = new ArrayList<>();
            List<Future<RecordMetadata>> sent = new ArrayList<>();
            for (int i = 0; i < count; i++) {
                orders.add(UUID.randomUUID().toString());
                sent.add(producer.send(new ProducerRecord<>(TOPIC, i % PARTITIONS, null, orders.get(i))));
            }
            for (int i = 0; i < count; i++) print("written", sent.get(i).get().partition(), sent.get(i).get().offset(), orders.get(i));
        }
    }

    static void read(Properties settings, int count) {
        settings.putAll(Map.of(
            "group.id", "billing", "auto.offset.reset", "earliest", "enable.auto.commit", "false", "max.poll.records", "1"));
        try (Consumer<String, String> consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(TOPIC));
            for (int i = 0; i < count; i++) {
                var polled = consumer.poll(WITHIN).iterator();
                if (!polled.hasNext()) throw new IllegalStateException("only " + i + " of " + count + " orders arrived");
                var order = polled.next();
                print("read", order.partition(), order.offset(), order.value());
            }
            consumer.commitSync();
        }
    }

    static void print(String what, int partition, long offset, String order) {
        System.out.println(what + " " + partition + " " + offset + " " + order);
    }
}
