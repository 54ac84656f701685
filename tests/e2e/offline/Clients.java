// Kafka's clients of 3.9, which speak to brokers from 2.0 to 4.x, in one JVM: java Clients.java ADMIN_SETTINGS USER_SETTINGS
// Reads one command a line. Prints its result, then "ok" or "failed".
import java.io.*;
import java.security.MessageDigest;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.*;

public class Clients {
    static final int WITHIN_MS = 180_000;
    static String adminFile, userFile;

    public static void main(String[] files) throws Exception {
        adminFile = files[0];
        userFile = files[1];
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            try (Admin admin = Admin.create(settings(adminFile))) {
                run(admin, line.split(" "));
                System.out.println("ok");
            } catch (Throwable error) {
                error.printStackTrace(System.out);
                System.out.println("failed");
            }
        }
    }

    static void run(Admin admin, String[] a) throws Exception {
        switch (a[0]) {
            case "brokers" -> until(() -> admin.describeCluster().nodes().get().size() == Integer.parseInt(a[1]));
            case "in-sync" -> until(() -> inSync(admin));
            case "fill" -> fill(admin);
            case "show" -> show(admin);
            case "create" -> admin.createTopics(List.of(new NewTopic(a[1], 2, (short) 2))).all().get();
            case "write" -> write(a[1], Integer.parseInt(a[2]), "enable.idempotence", "true");
            case "consume" -> consume(Integer.parseInt(a[1]));
            case "finish" -> finish();
            case "quota" -> admin.alterClientQuotas(List.of(new ClientQuotaAlteration(
                new ClientQuotaEntity(Map.of("user", "alice")),
                List.of(new ClientQuotaAlteration.Op("producer_byte_rate", 1048576.0))))).all().get();
            case "token" -> issueToken(a[1]);
            case "delete-as-alice" -> deleteAsAlice(a[1], a[2]);
            case "login" -> login(a[1], a[2], a[3]);
            default -> throw new IllegalArgumentException(a[0]);
        }
    }

    static Properties settings(String file, String... pairs) throws IOException {
        Properties p = new Properties();
        try (var reader = new FileReader(file)) { p.load(reader); }
        p.put("default.api.timeout.ms", "" + WITHIN_MS);
        p.put("max.block.ms", "" + WITHIN_MS);
        p.put("enable.metrics.push", "false");
        for (int i = 0; i < pairs.length; i += 2) p.put(pairs[i], pairs[i + 1]);
        return p;
    }

    static Producer<String, String> producer(String... pairs) throws IOException {
        return new KafkaProducer<>(settings(adminFile, pairs), new StringSerializer(), new StringSerializer());
    }

    static Consumer<String, String> consumer(String... pairs) throws IOException {
        Properties p = settings(adminFile, pairs);
        p.putAll(Map.of("auto.offset.reset", "earliest", "enable.auto.commit", "false", "fetch.max.wait.ms", "50"));
        return new KafkaConsumer<>(p, new StringDeserializer(), new StringDeserializer());
    }

    static void until(Callable<Boolean> done) throws Exception {
        long end = System.currentTimeMillis() + WITHIN_MS;
        while (!done.call()) {
            if (System.currentTimeMillis() > end) throw new IllegalStateException("not reached in time");
            Thread.sleep(100);
        }
    }

    /** A controller on ZooKeeper tells each broker of the brokers first, and of the topics later. */
    static boolean inSync(Admin admin) throws Exception {
        var names = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
        if (names.isEmpty()) return false;
        try {
            return admin.describeTopics(names).allTopicNames().get().values().stream().flatMap(t -> t.partitions().stream())
                .allMatch(p -> p.leader() != null && p.isr().size() == p.replicas().size());
        } catch (ExecutionException error) {
            if (error.getCause() instanceof RetriableException) return false;
            throw error;
        }
    }

    static void fill(Admin admin) throws Exception {
        keepForEver(admin);
        admin.createTopics(List.of(
            new NewTopic("archive", 1, (short) 2),
            new NewTopic("orders", 4, (short) 2).configs(Map.of("retention.ms", "-1")),
            new NewTopic("ledger", 2, (short) 2),
            new NewTopic("empty", 1, (short) 2),
            new NewTopic("alone", Map.of(0, List.of(1))),
            new NewTopic("compacted", 1, (short) 2).configs(Map.of("cleanup.policy", "compact")),
            // Brokers ignore the format from 3.0 on.
            new NewTopic("format-v0", 1, (short) 2).configs(Map.of("message.format.version", "0.9.0")),
            new NewTopic("format-v1", 1, (short) 2).configs(Map.of("message.format.version", "0.10.2")))).all().get();
        write("orders", 2000, "enable.idempotence", "true");
        for (String topic : List.of("alone", "compacted")) write(topic, 200, "enable.idempotence", "false");
        for (String topic : List.of("format-v0", "format-v1"))
            for (String codec : List.of("none", "gzip")) write(topic, 100, "enable.idempotence", "false", "compression.type", codec);
        try (var producer = producer("enable.idempotence", "false")) {
            long monthAgo = System.currentTimeMillis() - Duration.ofDays(30).toMillis();
            for (int i = 0; i < 100; i++) producer.send(new ProducerRecord<>("archive", 0, monthAgo, "k" + i, "old"));
        }
        transactions();
        admin.createAcls(List.of(acl("orders", PatternType.LITERAL), acl("format-", PatternType.PREFIXED))).all().get();
    }

    /** The cluster's default retention, beside a number of threads that is out of one step's reach (KAFKA-20890). */
    @SuppressWarnings("deprecation")
    static void keepForEver(Admin admin) throws Exception {
        for (String fetchers : List.of("2", "4")) {
            var entries = List.of(new ConfigEntry("log.retention.ms", "-1"), new ConfigEntry("num.replica.fetchers", fetchers));
            admin.alterConfigs(Map.of(new ConfigResource(ConfigResource.Type.BROKER, ""), new Config(entries))).all().get();
            for (Node node : admin.describeCluster().nodes().get())
                until(() -> fetchers.equals(effective(admin, node).get("num.replica.fetchers").value()));
        }
    }

    static Config effective(Admin admin, Node node) throws Exception {
        var resource = new ConfigResource(ConfigResource.Type.BROKER, node.idString());
        return admin.describeConfigs(List.of(resource)).all().get().get(resource);
    }

    static AclBinding acl(String topic, PatternType pattern) {
        return new AclBinding(new ResourcePattern(ResourceType.TOPIC, topic, pattern),
            new AccessControlEntry("User:alice", "*", AclOperation.READ, AclPermissionType.ALLOW));
    }

    static void write(String topic, int count, String... pairs) throws Exception {
        try (var producer = producer(pairs)) {
            List<Future<RecordMetadata>> sent = new ArrayList<>();
            for (int i = 0; i < count; i++) sent.add(producer.send(new ProducerRecord<>(topic, "k" + i, topic + " " + i)));
            for (var one : sent) one.get();
        }
    }

    /** The group "readers" reads so many orders, and commits. Prints the partition and offset of each. */
    static void consume(int count) throws Exception {
        try (var consumer = consumer("group.id", "readers", "max.poll.records", "1")) {
            consumer.subscribe(List.of("orders"));
            for (int i = 0; i < count; i++) {
                var polled = consumer.poll(Duration.ofMillis(WITHIN_MS)).iterator().next();
                System.out.println(polled.partition() + " " + polled.offset());
            }
            consumer.commitSync();
        }
    }

    static Producer<String, String> transactional(String id) throws IOException {
        var producer = producer("transactional.id", id, "transaction.timeout.ms", "86400000");
        producer.initTransactions();
        return producer;
    }

    static void begin(Producer<String, String> producer, String word) {
        producer.beginTransaction();
        for (int i = 0; i < 50; i++) producer.send(new ProducerRecord<>("ledger", i % 2, "k" + i, word));
        producer.flush();
    }

    /** 100 messages committed, 50 aborted, and 50 in a transaction that stays open. */
    @SuppressWarnings("deprecation")
    static void transactions() throws IOException {
        try (var done = transactional("done")) {
            begin(done, "committed");
            done.sendOffsetsToTransaction(Map.of(new TopicPartition("orders", 0), new OffsetAndMetadata(7, "copied")), "copier");
            done.commitTransaction();
            begin(done, "aborted");
            done.abortTransaction();
            begin(done, "committed");
            done.commitTransaction();
        }
        var open = transactional("open");
        begin(open, "open");
        open.close(Duration.ZERO);  // any other close aborts
    }

    /** Aborts the open transaction by taking its id, and commits 50 more messages. */
    static void finish() throws Exception {
        try (var again = transactional("open")) {
            begin(again, "committed");
            again.commitTransaction();
        }
        try (var stable = consumer("isolation.level", "read_committed"); var all = consumer()) {
            var partitions = List.of(new TopicPartition("ledger", 0), new TopicPartition("ledger", 1));
            until(() -> stable.endOffsets(partitions).equals(all.endOffsets(partitions)));
        }
    }

    /** What must survive a move, as lines to compare. */
    static void show(Admin admin) throws Exception {
        System.out.println("cluster " + admin.describeCluster().clusterId().get());
        for (Node node : admin.describeCluster().nodes().get().stream().sorted(Comparator.comparing(Node::id)).toList())
            for (String key : List.of("log.retention.ms", "num.replica.fetchers"))
                System.out.println("broker " + node.id() + " " + key + "=" + effective(admin, node).get(key).value());
        var topics = new TreeSet<>(admin.listTopics().names().get());
        for (String topic : topics) {
            var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
            admin.describeConfigs(List.of(resource)).all().get().get(resource).entries().stream()
                .filter(one -> one.source() == ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG)
                .map(one -> "config " + topic + " " + one.name() + "=" + one.value()).sorted().forEach(System.out::println);
        }
        messages(topics, "read_uncommitted");
        messages(List.of("ledger"), "read_committed");
        for (String group : List.of("readers", "copier"))
            admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().entrySet().stream()
                .map(one -> "group " + group + " " + one.getKey() + " " + one.getValue().offset() + " " + one.getValue().metadata())
                .sorted().forEach(System.out::println);
        admin.describeAcls(AclBindingFilter.ANY).values().get().stream().map(one -> "acl " + one).sorted().forEach(System.out::println);
        try {
            admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get()
                .forEach((entity, values) -> System.out.println("quota " + entity.entries() + " " + values));
        } catch (ExecutionException error) {
            if (!(error.getCause() instanceof UnsupportedVersionException)) throw error;  // before 2.6
        }
    }

    static void messages(Collection<String> topics, String isolation) throws Exception {
        try (var consumer = consumer("isolation.level", isolation)) {
            Map<TopicPartition, List<String>> read = new TreeMap<>(Comparator.comparing(TopicPartition::toString));
            for (String topic : topics)
                for (var info : consumer.partitionsFor(topic)) read.put(new TopicPartition(topic, info.partition()), new ArrayList<>());
            consumer.assign(read.keySet());
            var ends = consumer.endOffsets(read.keySet());
            until(() -> {
                for (var r : consumer.poll(Duration.ofMillis(100)))
                    read.get(new TopicPartition(r.topic(), r.partition())).add(r.offset() + " " + r.timestamp() + " " + r.key() + " " + r.value());
                return ends.keySet().stream().allMatch(one -> consumer.position(one) >= ends.get(one));
            });
            for (var one : read.entrySet()) {
                byte[] digest = MessageDigest.getInstance("SHA-256").digest(String.join("\n", one.getValue()).getBytes());
                System.out.println("messages " + isolation + " " + one.getKey() + " " + one.getValue().size()
                    + " end " + ends.get(one.getKey()) + " " + HexFormat.of().formatHex(digest, 0, 8));
            }
        }
    }

    /** `isToken`: true, false, or plain for that mechanism. */
    static Admin user(String name, String password, String isToken) throws IOException {
        if (isToken.equals("plain"))
            return Admin.create(settings(userFile, "sasl.mechanism", "PLAIN", "sasl.jaas.config",
                "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"" + name + "\" password=\"" + password + "\";"));
        return Admin.create(settings(userFile, "sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required"
            + " username=\"" + name + "\" password=\"" + password + "\" tokenauth=\"" + isToken + "\";"));
    }

    /** Prints the id and the password of a new token of alice. */
    static void issueToken(String password) throws Exception {
        try (Admin alice = user("alice", password, "false")) {
            var token = alice.createDelegationToken().delegationToken().get();
            System.out.println(token.tokenInfo().tokenId() + " " + token.hmacAsBase64String());
        }
    }

    static void deleteAsAlice(String password, String topic) throws Exception {
        try (Admin alice = user("alice", password, "false")) {
            alice.deleteTopics(List.of(topic)).all().get();
        } catch (ExecutionException error) {
            if (!(error.getCause() instanceof AuthorizationException)) throw error;
            System.out.println("denied");
        }
    }

    /** Prints the topics that a user or a token may see. */
    static void login(String name, String password, String isToken) throws Exception {
        try (Admin admin = user(name, password, isToken)) {
            System.out.println("sees " + new TreeSet<>(admin.listTopics().names().get()));
        } catch (ExecutionException error) {
            if (!(error.getCause() instanceof AuthenticationException)) throw error;
            System.out.println("is rejected");
        }
    }
}
