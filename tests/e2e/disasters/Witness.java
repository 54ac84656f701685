// Kafka's clients before and after a disaster: java Witness BOOTSTRAP
// Reads one command a line, and ends its output with "ok" or "failed". Each message that is acknowledged or read is printed
// as "message TOPIC PARTITION OFFSET VALUE", and what the cluster would not do as "complaint TEXT".
import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;

public class Witness {
    /** Only a cluster that is stuck takes so long, even on a busy machine. */
    static final int PATIENCE_MS = 150_000;
    /** The messages of this topic are older than the brokers' default retention. */
    static final String ARCHIVE = "archive";

    static String bootstrap;
    static Admin admin;
    /** These two outlive the disaster, with the producer ids and leader epochs that they remember. */
    static Producer<String, String> service, transactional;
    static Traffic traffic;
    static final AtomicInteger lastValue = new AtomicInteger();

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            System.err.println("command: " + line);
            var words = List.of(line.split(" "));
            try {
                obey(words.get(0), words.subList(1, words.size()));
                System.out.println("ok");
            } catch (KafkaException | ExecutionException error) {
                error.printStackTrace();
                complain(words.get(0) + " failed: " + error);
                System.out.println("ok");
            } catch (Throwable error) {
                error.printStackTrace(System.out);
                System.out.println("failed");
            }
        }
        System.exit(0);
    }

    static void obey(String command, List<String> words) throws Exception {
        switch (command) {
            case "brokers" -> awaitBrokers(Set.copyOf(ids(words.get(0))));
            case "in-sync" -> awaitInSync(partitions(words));
            case "create" -> create(words.get(0), words.get(1), words.subList(2, words.size()));
            case "delete" -> admin.deleteTopics(words).all().get();
            case "add-partition" -> addPartition(partition(words.get(0)), ids(words.get(1)));
            case "begin-reassignment" -> beginReassignment(partition(words.get(0)), ids(words.get(1)));
            case "reassign" -> reassign(partition(words.get(0)), ids(words.get(1)));
            case "move" -> move(partition(words.get(0)), Integer.parseInt(words.get(1)));
            case "job" -> job(partitions(words));
            case "service" -> service(partitions(words));
            case "begin-traffic" -> traffic = new Traffic(partitions(words));
            case "end-traffic" -> traffic.end();
            case "begin" -> begin(partitions(words));
            case "commit" -> transactional.commitTransaction();
            case "abort" -> transactional.abortTransaction();
            case "successor" -> replaceTransactionalProducer();
            case "read" -> read(partitions(words));
            case "consume" -> consume(partitions(words));
            default -> throw new IllegalArgumentException(command);
        }
    }

    // The administrator

    /** It follows every start and stop, so the client is made anew: the old one may know only brokers that are down. */
    static void awaitBrokers(Set<Integer> wanted) throws Exception {
        if (admin != null) admin.close(Duration.ZERO);
        admin = Admin.create(settings(Map.of("default.api.timeout.ms", PATIENCE_MS)));
        until("the brokers are " + wanted, () -> liveBrokers().equals(wanted));
    }

    static Set<Integer> liveBrokers() throws Exception {
        return Set.copyOf(ids(admin.describeCluster().nodes().get()));
    }

    /** The internal topics count too, where they exist. */
    static void awaitInSync(List<TopicPartition> partitions) throws Exception {
        var wanted = new ArrayList<>(partitions);
        for (var topic : admin.listTopics(new ListTopicsOptions().listInternal(true)).listings().get()) {
            if (!topic.isInternal()) continue;
            for (var one : describe(topic.name())) wanted.add(new TopicPartition(topic.name(), one.partition()));
        }
        for (var partition : wanted) {
            until(partition + " has a leader, and its live replicas are in sync", () -> {
                var state = describe(partition);
                var live = ids(state.replicas()).stream().filter(liveBrokers()::contains).toList();
                return live.contains(leader(state)) && ids(state.isr()).containsAll(live);
            });
        }
    }

    /** `assignment`: such as 1:2,2:1. Prints the topic's id. */
    static void create(String name, String assignment, List<String> configs) throws Exception {
        Map<Integer, List<Integer>> replicas = new HashMap<>();
        for (String one : assignment.split(",")) replicas.put(replicas.size(), ids(one));
        var values = configs.stream().map(one -> one.split("=")).collect(Collectors.toMap(one -> one[0], one -> one[1]));
        System.out.println(admin.createTopics(List.of(new NewTopic(name, replicas).configs(values))).topicId(name).get());
    }

    static void addPartition(TopicPartition partition, List<Integer> replicas) throws Exception {
        var more = NewPartitions.increaseTo(partition.partition() + 1, List.of(replicas));
        admin.createPartitions(Map.of(partition.topic(), more)).all().get();
    }

    static void beginReassignment(TopicPartition partition, List<Integer> replicas) throws Exception {
        admin.alterPartitionReassignments(Map.of(partition, Optional.of(new NewPartitionReassignment(replicas)))).all().get();
    }

    /** Returns when the first of the replicas leads. */
    static void reassign(TopicPartition partition, List<Integer> replicas) throws Exception {
        beginReassignment(partition, replicas);
        until(partition + " is on " + replicas, () -> {
            admin.electLeaders(ElectionType.PREFERRED, Set.of(partition)).partitions().get();
            var state = describe(partition);
            return ids(state.replicas()).equals(replicas) && ids(state.isr()).containsAll(replicas) && leader(state) == replicas.get(0);
        });
    }

    /** Moves a replica to the log directory that does not have it. */
    static void move(TopicPartition partition, int broker) throws Exception {
        var directories = admin.describeLogDirs(List.of(broker)).allDescriptions().get().get(broker);
        String other = directories.keySet().stream()
            .filter(path -> !directories.get(path).replicaInfos().containsKey(partition)).findFirst().orElseThrow();
        var replica = new TopicPartitionReplica(partition.topic(), partition.partition(), broker);
        admin.alterReplicaLogDirs(Map.of(replica, other)).all().get();
        until(replica + " is in " + other,
            () -> other.equals(admin.describeReplicaLogDirs(List.of(replica)).all().get().get(replica).getCurrentReplicaLogDir()));
    }

    static List<TopicPartitionInfo> describe(String topic) throws Exception {
        return admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions();
    }

    static TopicPartitionInfo describe(TopicPartition partition) throws Exception {
        return describe(partition.topic()).stream().filter(one -> one.partition() == partition.partition()).findFirst()
            .orElseThrow(() -> new UnknownTopicOrPartitionException(partition.toString()));
    }

    static int leader(TopicPartitionInfo state) {
        return state.leader() == null ? -1 : state.leader().id();
    }

    // Producers

    /** All jobs send the same sequence numbers. So a broker drops the messages of one that gets the id of an earlier one. */
    static void job(List<TopicPartition> partitions) throws Exception {
        var producer = producer(Map.of());
        try {
            send(producer, partitions, 1);
        } finally {
            producer.close(Duration.ZERO);
        }
    }

    static void service(List<TopicPartition> partitions) throws Exception {
        if (service == null) service = producer(Map.of());
        send(service, partitions, 3);
    }

    static void begin(List<TopicPartition> partitions) throws Exception {
        if (transactional == null) replaceTransactionalProducer();
        transactional.beginTransaction();
        send(transactional, partitions, 2);
    }

    static void replaceTransactionalProducer() {
        if (transactional != null) transactional.close(Duration.ZERO);
        transactional = producer(Map.of("transactional.id", "bookkeeper", "transaction.timeout.ms", 86_400_000));
        transactional.initTransactions();
    }

    static Producer<String, String> producer(Map<String, Object> own) {
        var settings = settings(Map.of("acks", "all", "enable.idempotence", true, "max.block.ms", PATIENCE_MS, "delivery.timeout.ms", PATIENCE_MS));
        settings.putAll(own);
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    static void send(Producer<String, String> producer, List<TopicPartition> partitions, int count) throws Exception {
        Map<String, Future<RecordMetadata>> sent = new LinkedHashMap<>();
        long deadline = System.nanoTime() + PATIENCE_MS * 1_000_000L;
        for (var one : partitions) {
            long timestamp = System.currentTimeMillis() - (one.topic().equals(ARCHIVE) ? Duration.ofDays(30).toMillis() : 0);
            for (int n = 0; n < count; n++) {
                if (System.nanoTime() > deadline) {  // else each message for a missing partition would wait as long
                    complain("the producer was blocked before it could write to " + one);
                    break;
                }
                String value = nextValue();
                sent.put(value, producer.send(new ProducerRecord<>(one.topic(), one.partition(), timestamp, null, value)));
            }
        }
        for (var one : sent.entrySet()) {
            try {
                var stored = one.getValue().get();
                printMessage(stored.topic(), stored.partition(), stored.offset(), one.getKey());
            } catch (ExecutionException error) {
                complain("a message was rejected: " + error.getCause());
            }
        }
    }

    static String nextValue() {
        return "<value-" + lastValue.incrementAndGet() + ">";
    }

    /** Writes all through a disaster, to whichever broker takes the messages. Each partition has its own producer. */
    static class Traffic {
        final Map<String, RecordMetadata> acknowledged = new ConcurrentHashMap<>();
        final List<Future<Void>> writers = new ArrayList<>();
        volatile boolean isEnding;

        Traffic(List<TopicPartition> partitions) throws Exception {
            var threads = Executors.newCachedThreadPool();
            for (var partition : partitions) {
                var producer = producer(Map.of("delivery.timeout.ms", 86_400_000, "max.block.ms", 86_400_000, "retry.backoff.ms", 500));
                write(producer, partition);
                writers.add(threads.submit(() -> keepWriting(producer, partition)));
            }
            threads.shutdown();
        }

        void write(Producer<String, String> producer, TopicPartition partition) throws Exception {
            String value = nextValue();
            acknowledged.put(value, producer.send(new ProducerRecord<>(partition.topic(), partition.partition(), null, value)).get());
        }

        Void keepWriting(Producer<String, String> producer, TopicPartition partition) throws Exception {
            try (producer) {
                while (!isEnding) {
                    write(producer, partition);
                    Thread.sleep(400);
                }
            }
            return null;
        }

        void end() throws Exception {
            isEnding = true;
            try {
                until("the messages in flight are acknowledged", () -> writers.stream().allMatch(Future::isDone));
                for (var writer : writers) writer.get();
            } finally {
                acknowledged.forEach((value, stored) -> printMessage(stored.topic(), stored.partition(), stored.offset(), value));
            }
        }
    }

    // Consumers

    static void read(List<TopicPartition> partitions) throws Exception {
        try (var consumer = consumer(Map.of())) {
            consumer.assign(partitions);
            pollToEnd(consumer, partitions);
        }
    }

    /** A new member of the group. It commits its offsets with their leader epochs, as every Java consumer does. */
    static void consume(List<TopicPartition> partitions) throws Exception {
        try (var consumer = consumer(Map.of("group.id", "billing"))) {
            consumer.subscribe(partitions.stream().map(TopicPartition::topic).distinct().toList());
            pollToEnd(consumer, partitions);
            consumer.commitSync();
        }
    }

    static Consumer<String, String> consumer(Map<String, Object> own) {
        var settings = settings(own);
        settings.putAll(Map.of("isolation.level", "read_committed", "auto.offset.reset", "earliest", "enable.auto.commit", false));
        settings.put("default.api.timeout.ms", PATIENCE_MS);
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    /** The end is the high watermark, so a transaction that hangs is noticed. */
    static void pollToEnd(Consumer<String, String> consumer, List<TopicPartition> partitions) throws Exception {
        var ends = admin.listOffsets(partitions.stream().collect(Collectors.toMap(one -> one, one -> OffsetSpec.latest()))).all().get();
        until("the consumer is at the end of every partition", () -> {
            for (var one : consumer.poll(Duration.ofMillis(200))) printMessage(one.topic(), one.partition(), one.offset(), one.value());
            return consumer.assignment().containsAll(partitions)
                && partitions.stream().allMatch(one -> consumer.position(one, Duration.ZERO) >= ends.get(one).offset());
        });
    }

    // What all share

    static Map<String, Object> settings(Map<String, Object> own) {
        var settings = new HashMap<>(own);
        settings.putAll(Map.of("bootstrap.servers", bootstrap, "metric.reporters", "", "enable.metrics.push", false));
        settings.put("request.timeout.ms", 60_000);
        return settings;
    }

    static void until(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + PATIENCE_MS * 1_000_000L;
        for (long pauseMs = 50; System.nanoTime() < deadline; pauseMs = Math.min(2 * pauseMs, 1_000)) {
            try {
                if (condition.call()) return;
            } catch (RetriableException error) {
                System.err.println(error);
            } catch (ExecutionException error) {
                if (!(error.getCause() instanceof RetriableException)) throw error;
                System.err.println(error);
            }
            Thread.sleep(pauseMs);
        }
        throw new KafkaException("not within " + PATIENCE_MS / 1_000 + " s: " + what);
    }

    static void printMessage(String topic, int partition, long offset, String value) {
        System.out.println("message " + topic + " " + partition + " " + offset + " " + value);
    }

    static void complain(String text) {
        System.out.println("complaint " + text.replace('\n', ' '));
    }

    static TopicPartition partition(String name) {
        int dash = name.lastIndexOf('-');
        return new TopicPartition(name.substring(0, dash), Integer.parseInt(name.substring(dash + 1)));
    }

    static List<TopicPartition> partitions(List<String> names) {
        return names.stream().map(Witness::partition).toList();
    }

    static List<Integer> ids(String text) {
        return Stream.of(text.split(":")).map(Integer::valueOf).toList();
    }

    static List<Integer> ids(Collection<Node> nodes) {
        return nodes.stream().map(Node::id).toList();
    }
}
