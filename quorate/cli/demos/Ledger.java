// The client of `quorate demo --kafka`.
//   java Ledger.java BOOTSTRAP
// It writes orders and creates topics until its standard input ends, and prints each write that was acknowledged.
// Then it prints every order and topic that the cluster has.
import java.io.IOException;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;

public class Ledger {
    static final String TOPIC = "orders";
    static final int PARTITIONS = 3, REPLICAS = 2, ORDERS_PER_TOPIC = 10;
    static final Duration PAUSE = Duration.ofMillis(200), WITHIN = Duration.ofMinutes(3);
    static volatile boolean isWriting = true;

    public static void main(String[] words) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", words[0]);
        Thread input = new Thread(Ledger::waitForEndOfInput);
        input.setDaemon(true);
        input.start();
        try (Admin admin = Admin.create(settings)) {
            while (admin.describeCluster().nodes().get().size() < REPLICAS) Thread.sleep(PAUSE.toMillis());
            admin.createTopics(List.of(new NewTopic(TOPIC, PARTITIONS, (short) REPLICAS))).all().get();
            Set<String> created = write(settings, admin);
            read(settings);
            list(admin, created);
        }
    }

    static void waitForEndOfInput() {
        try {
            System.in.readAllBytes();
        } catch (IOException closed) {
            // That ends the input too.
        }
        isWriting = false;
    }

    static Set<String> write(Map<String, Object> common, Admin admin) throws Exception {
        Map<String, Object> settings = new HashMap<>(common);
        settings.putAll(Map.of("acks", "all", "enable.idempotence", "true"));
        Set<String> created = new HashSet<>();
        try (Producer<String, String> producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int number = 0; isWriting; number++) {
                String order = UUID.randomUUID().toString();
                RecordMetadata sent = producer.send(new ProducerRecord<>(TOPIC, number % PARTITIONS, null, order)).get();
                System.out.println("written " + sent.partition() + " " + sent.offset() + " " + order);
                String topic = "invoices-" + number;
                if (number % ORDERS_PER_TOPIC == 0 && create(admin, topic)) {
                    created.add(topic);
                    System.out.println("created " + topic);
                }
                Thread.sleep(PAUSE.toMillis());
            }
        }
        return created;
    }

    /** Tells whether the creation was acknowledged. After a change of leader, a retry may find its own topic. */
    static boolean create(Admin admin, String topic) throws Exception {
        try {
            admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
            return true;
        } catch (ExecutionException failure) {
            if (failure.getCause() instanceof TopicExistsException || failure.getCause() instanceof RetriableException) return false;
            throw failure;
        }
    }

    static void read(Map<String, Object> settings) {
        List<TopicPartition> partitions = new ArrayList<>();
        for (int index = 0; index < PARTITIONS; index++) partitions.add(new TopicPartition(TOPIC, index));
        try (Consumer<String, String> consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            Map<TopicPartition, Long> ends = consumer.endOffsets(partitions, WITHIN);
            while (partitions.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition)))
                for (ConsumerRecord<String, String> order : consumer.poll(PAUSE))
                    System.out.println("read " + order.partition() + " " + order.offset() + " " + order.value());
        }
    }

    /** A broker may lag behind the controllers, so a missing topic is asked for again. */
    static void list(Admin admin, Set<String> created) throws Exception {
        long deadline = System.nanoTime() + WITHIN.toNanos();
        Set<String> listed = admin.listTopics().names().get();
        while (!listed.containsAll(created) && System.nanoTime() < deadline) {
            Thread.sleep(PAUSE.toMillis());
            listed = admin.listTopics().names().get();
        }
        for (String topic : listed) System.out.println("listed " + topic);
    }
}
