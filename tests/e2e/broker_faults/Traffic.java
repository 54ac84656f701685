// Kafka's clients during the faults: java Traffic BOOTSTRAP ORDERS_PARTITIONS LEDGER_PARTITIONS
// Prints each event as "EVENT MILLISECONDS TOPIC-PARTITION OFFSET VALUE"; journal.py says what the events mean.
// For each line on stdin, it reads both topics from the beginning, and then prints "end" with the partitions whose end it missed.
import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.*;

public class Traffic {
    static final int TICK_MS = 500;
    static final Duration READ_WITHIN = Duration.ofSeconds(90);
    static final AtomicInteger lastValue = new AtomicInteger();
    static final List<TopicPartition> orders = new ArrayList<>(), ledger = new ArrayList<>(), all = new ArrayList<>();
    static String bootstrap;

    interface Step {
        void run() throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        for (int n = 0; n < Integer.parseInt(arguments[1]); n++) orders.add(new TopicPartition("orders", n));
        for (int n = 0; n < Integer.parseInt(arguments[2]); n++) ledger.add(new TopicPartition("ledger", n));
        all.addAll(orders);
        all.addAll(ledger);
        var producer = producer(Map.of("client.id", "idempotent", "delivery.timeout.ms", 86_400_000));
        for (var partition : orders) repeat(() -> write(producer, partition));
        repeat(new Transactions());
        var follower = consumer(Map.of("client.id", "follower"));
        follower.assign(all);
        repeat(() -> {
            for (var records = follower.poll(Duration.ofMillis(TICK_MS)); !records.isEmpty(); records = follower.poll(Duration.ZERO)) {
                records.forEach(record -> print("seen", record));
            }
        });
        var prober = consumer(Map.of("client.id", "prober", "isolation.level", "read_uncommitted", "max.partition.fetch.bytes", 200));
        prober.assign(orders);
        repeat(() -> probe(prober));
        var commands = new BufferedReader(new InputStreamReader(System.in));
        while (commands.readLine() != null) System.out.println("end " + String.join(" ", readAll()));
        Runtime.getRuntime().halt(0);
    }

    /** Runs a step once a tick, in a thread of its own. */
    static void repeat(Step step) {
        Executors.newSingleThreadExecutor().execute(() -> {
            while (true) {
                long began = System.nanoTime();
                try {
                    step.run();
                } catch (Exception error) {
                    error.printStackTrace();
                }
                LockSupport.parkNanos(began + TICK_MS * 1_000_000L - System.nanoTime());
            }
        });
    }

    static void write(Producer<String, String> producer, TopicPartition partition) throws Exception {
        String value = "<value-" + lastValue.incrementAndGet() + ">";
        print("acknowledged", partition, send(producer, partition, value).get().offset(), value);
    }

    static Future<RecordMetadata> send(Producer<String, String> producer, TopicPartition partition, String value) {
        return producer.send(new ProducerRecord<>(partition.topic(), partition.partition(), null, value));
    }

    /** Aborts every third transaction, beginning with the first. After any error, a new producer ends the open transaction. */
    static class Transactions implements Step {
        Producer<String, String> producer;
        int count;

        public void run() throws Exception {
            try {
                if (producer == null) {
                    producer = producer(Map.of("transactional.id", "bookkeeper", "transaction.timeout.ms", 30_000,
                        "delivery.timeout.ms", 20_000, "max.block.ms", 20_000));
                    producer.initTransactions();
                }
                transact(count % 3 != 0);
                count++;
            } catch (Exception error) {
                if (producer != null) producer.close(Duration.ZERO);
                producer = null;
                throw error;
            }
        }

        void transact(boolean commits) throws Exception {
            String value = "<value-" + lastValue.incrementAndGet() + ">";
            Map<TopicPartition, Future<RecordMetadata>> sent = new HashMap<>();
            producer.beginTransaction();
            for (var partition : ledger) sent.put(partition, send(producer, partition, value));
            Map<TopicPartition, Long> offsets = new HashMap<>();
            for (var partition : ledger) offsets.put(partition, sent.get(partition).get(60, TimeUnit.SECONDS).offset());
            offsets.forEach((partition, offset) -> print(commits ? "committing" : "aborting", partition, offset, value));
            if (commits) {
                producer.commitTransaction();
                offsets.forEach((partition, offset) -> print("acknowledged", partition, offset, value));
            } else {
                producer.abortTransaction();
            }
        }
    }

    /** Fetches the first message of each partition again, which needs a leader but no new writes. */
    static void probe(Consumer<String, String> prober) {
        for (var partition : prober.paused()) prober.seek(partition, 0);
        prober.resume(orders);
        long end = System.nanoTime() + TICK_MS * 1_000_000L;
        while (System.nanoTime() < end && prober.paused().size() < orders.size()) {
            var records = prober.poll(Duration.ofNanos(Math.max(0, end - System.nanoTime())));
            for (var partition : records.partitions()) print("readable", records.records(partition).get(0));
            prober.pause(records.partitions());
        }
    }

    /** Returns the partitions that were not read to their high watermarks, as with a transaction that hangs. */
    static List<String> readAll() {
        long deadline = System.nanoTime() + READ_WITHIN.toNanos();
        var unfinished = new ArrayList<>(all);
        try (var reader = consumer(Map.of("client.id", "reader"));
                var asker = consumer(Map.of("client.id", "asker", "isolation.level", "read_uncommitted"))) {
            var ends = asker.endOffsets(all, READ_WITHIN);
            reader.assign(all);
            while (!unfinished.isEmpty() && System.nanoTime() < deadline) {
                reader.poll(Duration.ofMillis(200)).forEach(record -> print("stored", record));
                unfinished.removeIf(partition -> reader.position(partition, READ_WITHIN) >= ends.get(partition));
            }
        } catch (KafkaException error) {
            error.printStackTrace();
        }
        return unfinished.stream().map(TopicPartition::toString).toList();
    }

    static Producer<String, String> producer(Map<String, Object> own) {
        var settings = settings(Map.of("acks", "all", "enable.idempotence", true, "linger.ms", 20), own);
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    static Consumer<String, String> consumer(Map<String, Object> own) {
        var settings = settings(Map.of("isolation.level", "read_committed", "auto.offset.reset", "earliest"), own);
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    /** The timeouts are those that docs/broker-failover.md recommends. */
    static Map<String, Object> settings(Map<String, Object> defaults, Map<String, Object> own) {
        var settings = new HashMap<>(defaults);
        settings.putAll(Map.of("bootstrap.servers", bootstrap, "metric.reporters", "", "enable.metrics.push", false,
            "request.timeout.ms", 5000, "socket.connection.setup.timeout.ms", 2000, "socket.connection.setup.timeout.max.ms", 2000,
            "retry.backoff.ms", 250));
        settings.putAll(own);
        return settings;
    }

    static void print(String event, ConsumerRecord<String, String> record) {
        print(event, new TopicPartition(record.topic(), record.partition()), record.offset(), record.value());
    }

    static void print(String event, TopicPartition partition, long offset, String value) {
        System.out.println(event + " " + System.currentTimeMillis() + " " + partition + " " + offset + " " + value);
    }
}
