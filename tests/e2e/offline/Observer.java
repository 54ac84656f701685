// Kafka's clients of 3.9 at a drawn cluster: java Observer ADMIN_SETTINGS USER_SETTINGS
// Reads one command a line, with URL-encoded words. Prints facts as NAME, a tab and VALUE, then "ok" or "failed".
import java.io.*;
import java.net.URLDecoder;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.*;
import org.apache.kafka.clients.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.message.DescribeConfigsRequestData;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.requests.DescribeConfigsRequest;
import org.apache.kafka.common.requests.DescribeConfigsResponse;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.LogContext;
import org.apache.kafka.common.utils.Time;

@SuppressWarnings("deprecation")  // brokers before 2.3 have only alterConfigs
public class Observer extends Clients {
    /** Its messages expire at once. No fact is about it. */
    static final String CANARY = "canary";
    /** Users try their rights on it, so its messages are no fact. */
    static final String SCRATCH = "scratch";

    public static void main(String[] files) throws Exception {
        adminFile = files[0];
        userFile = files[1];
        var commands = new BufferedReader(new InputStreamReader(System.in));
        Admin admin = null;
        for (String line; (line = commands.readLine()) != null; ) {
            try {
                if (line.startsWith("brokers ")) {  // it follows every start and stop
                    if (admin != null) admin.close(Duration.ZERO);
                    admin = Admin.create(settings(adminFile));
                }
                obey(admin, Stream.of(line.split(" ", -1)).map(one -> URLDecoder.decode(one, StandardCharsets.UTF_8)).toArray(String[]::new));
                System.out.println("ok");
            } catch (Throwable error) {
                error.printStackTrace(System.out);
                System.out.println("failed");
            }
        }
    }

    static void obey(Admin admin, String[] a) throws Exception {
        switch (a[0]) {
            case "topic" -> createTopic(admin, a[1], a[2], pairs(a, 3));
            case "configure" -> configure(admin, new ConfigResource(ConfigResource.Type.valueOf(a[1].toUpperCase()), a[2]), pairs(a, 3));
            case "acl" -> admin.createAcls(List.of(new AclBinding(
                new ResourcePattern(ResourceType.valueOf(a[4]), a[6], PatternType.valueOf(a[5])),
                new AccessControlEntry("User:" + a[2], "*", AclOperation.valueOf(a[3]), AclPermissionType.valueOf(a[1]))))).all().get();
            case "send" -> send(a[1], Integer.parseInt(a[2]), Integer.parseInt(a[3]), a[4]);
            case "transactions" -> transactions();
            case "delete-records" -> admin.deleteRecords(
                Map.of(new TopicPartition(a[1], 0), RecordsToDelete.beforeOffset(Long.parseLong(a[2])))).all().get();
            case "commit" -> commit(a[1], a[2], Long.parseLong(a[3]));
            case "expired" -> expired(admin);
            case "prefer" -> prefer(admin);
            case "data" -> data(admin, List.of(a).subList(1, a.length));
            case "configs" -> configs(admin);
            case "rules" -> rules(admin);
            case "logins" -> logins(a);
            case "rights" -> rights(a[1], a[2], a[3], a[4]);
            case "listener" -> listener(a[1]);
            default -> run(admin, a);
        }
    }

    static void fact(String name, Object value) {
        System.out.println(name + "\t" + value);
    }

    static Map<String, String> pairs(String[] a, int from) {
        return Stream.of(a).skip(from).map(one -> one.split("=", 2)).collect(Collectors.toMap(one -> one[0], one -> one[1]));
    }

    /** `replicas`: such as 1:2,2:1. */
    static void createTopic(Admin admin, String name, String replicas, Map<String, String> configs) throws Exception {
        Map<Integer, List<Integer>> assignment = new HashMap<>();
        for (String one : replicas.split(",")) assignment.put(assignment.size(), Stream.of(one.split(":")).map(Integer::valueOf).toList());
        admin.createTopics(List.of(new NewTopic(name, assignment).configs(configs))).all().get();
    }

    /** Replaces all its dynamic configs. A broker judges the next change by this one, so all must have taken it. */
    static void configure(Admin admin, ConfigResource resource, Map<String, String> values) throws Exception {
        var entries = values.entrySet().stream().map(one -> new ConfigEntry(one.getKey(), one.getValue())).toList();
        admin.alterConfigs(Map.of(resource, new Config(entries))).all().get();
        if (resource.type() == ConfigResource.Type.TOPIC) return;
        var source = resource.isDefault() ? ConfigEntry.ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG : ConfigEntry.ConfigSource.DYNAMIC_BROKER_CONFIG;
        Map<String, String> shown = new HashMap<>(values);
        shown.keySet().removeIf(key -> key.endsWith("jaas.config"));
        for (Node node : admin.describeCluster().nodes().get()) {
            if (!resource.isDefault() && !resource.name().equals(node.idString())) continue;
            var broker = new ConfigResource(ConfigResource.Type.BROKER, node.idString());
            until(() -> {
                Thread.sleep(200);
                Map<String, String> taken = new HashMap<>();
                for (var entry : admin.describeConfigs(List.of(broker), new DescribeConfigsOptions().includeSynonyms(true)).all().get().get(broker).entries())
                    for (var one : entry.synonyms()) if (one.source() == source && one.value() != null) taken.put(one.name(), one.value());
                return taken.equals(shown);
            });
        }
    }

    /** To the partitions in turn. Keys repeat. */
    static void send(String topic, int count, int daysAgo, String codec) throws Exception {
        try (var producer = producer("enable.idempotence", "" + !topic.startsWith("format"), "acks", "all", "compression.type", codec)) {
            int partitions = producer.partitionsFor(topic).size();
            long time = System.currentTimeMillis() - Duration.ofDays(daysAgo).toMillis();
            List<Future<RecordMetadata>> sent = new ArrayList<>();
            for (int i = 0; i < count; i++) sent.add(producer.send(new ProducerRecord<>(topic, i % partitions, time, "k" + i % 37, time + " " + i)));
            for (var one : sent) one.get();
        }
    }

    static void commit(String group, String topic, long offset) throws Exception {
        try (var consumer = consumer("group.id", group)) {
            consumer.commitSync(Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(offset, "at " + offset)));
        }
    }

    /** Returns when retention has run on each broker. */
    static void expired(Admin admin) throws Exception {
        String replicas = admin.describeCluster().nodes().get().stream().map(Node::idString).collect(Collectors.joining(","));
        try {
            createTopic(admin, CANARY, replicas, Map.of("retention.ms", "1"));
        } catch (java.util.concurrent.ExecutionException error) {
            if (!(error.getCause() instanceof org.apache.kafka.common.errors.TopicExistsException)) throw error;
        }
        send(CANARY, 10, 0, "none");
        try (var consumer = consumer()) {
            var partitions = partitions(consumer, List.of(CANARY));
            var ends = consumer.endOffsets(partitions);
            until(() -> { Thread.sleep(1000); return consumer.beginningOffsets(partitions).equals(ends); });
        }
    }

    /** Leaders return to the preferred replicas, so that clients read from the disks that followed. */
    static void prefer(Admin admin) throws Exception {
        until(() -> {
            admin.electLeaders(ElectionType.PREFERRED, null).partitions().get();
            return admin.describeTopics(topics(admin)).allTopicNames().get().values().stream().flatMap(t -> t.partitions().stream())
                .allMatch(p -> p.leader() != null && p.leader().id() == p.replicas().get(0).id());
        });
    }

    static Set<String> topics(Admin admin) throws Exception {
        var names = new TreeSet<>(admin.listTopics().names().get());
        names.remove(CANARY);
        return names;
    }

    static List<TopicPartition> partitions(Consumer<String, String> consumer, Collection<String> topics) {
        return topics.stream().flatMap(one -> consumer.partitionsFor(one).stream()).map(one -> new TopicPartition(one.topic(), one.partition())).toList();
    }

    /** `offline`: topics without a leader. */
    static void data(Admin admin, List<String> offline) throws Exception {
        var topics = new TreeSet<String>();
        until(() -> topics.addAll(topics(admin)));  // another broker than that of `inSync` may respond
        for (var topic : admin.describeTopics(topics).allTopicNames().get().values())
            for (var one : topic.partitions()) fact("replicas " + topic.name() + "-" + one.partition(), one.replicas().stream().map(Node::id).toList());
        topics.removeAll(offline);
        topics.remove(SCRATCH);
        read(topics, "read_uncommitted", "");
        if (topics.contains("ledger")) read(List.of("ledger"), "read_committed", "committed ");
        for (var group : admin.listConsumerGroups().all().get())
            admin.listConsumerGroupOffsets(group.groupId()).partitionsToOffsetAndMetadata().get()
                .forEach((partition, at) -> fact("group " + group.groupId() + " " + partition, at.offset() + " " + at.metadata()));
    }

    /** Of the compacted topic, only the last message of each key counts. */
    static void read(Collection<String> topics, String isolation, String prefix) throws Exception {
        try (var consumer = consumer("isolation.level", isolation)) {
            var partitions = partitions(consumer, topics);
            Map<TopicPartition, Map<String, String>> read = new HashMap<>();
            for (var one : partitions) read.put(one, new TreeMap<>());
            consumer.assign(partitions);
            Map<TopicPartition, Long> starts = consumer.beginningOffsets(partitions), ends = consumer.endOffsets(partitions);
            until(() -> {
                for (var r : consumer.poll(Duration.ofMillis(100)))
                    read.get(new TopicPartition(r.topic(), r.partition())).put(
                        r.topic().equals("compacted") ? r.key() : "" + r.offset(), r.offset() + " " + r.timestamp() + " " + r.key() + " " + r.value());
                return partitions.stream().allMatch(one -> consumer.position(one) >= ends.get(one));
            });
            for (var one : partitions) {
                byte[] digest = MessageDigest.getInstance("SHA-256").digest(String.join("\n", read.get(one).values()).getBytes());
                fact(prefix + "messages " + one, read.get(one).size() + " " + HexFormat.of().formatHex(digest, 0, 8));
                fact(prefix + "offsets " + one, starts.get(one) + " to " + ends.get(one));
            }
        }
    }

    /** All that brokers and topics run with. A topic inherits from each broker, and Admin would ask any one of them. */
    static void configs(Admin admin) throws Exception {
        try (var metrics = new Metrics(); var client = ClientUtils.createNetworkClient(new AdminClientConfig(settings(adminFile)), "observer", metrics, "observer",
                new LogContext(), new ApiVersions(), Time.SYSTEM, 1, WITHIN_MS, new ManualMetadataUpdater(), new DefaultHostResolver())) {
            for (Node node : admin.describeCluster().nodes().get()) {
                var request = new DescribeConfigsRequestData();
                request.resources().add(all(ConfigResource.Type.BROKER, node.idString()));
                for (String topic : topics(admin)) request.resources().add(all(ConfigResource.Type.TOPIC, topic));
                NetworkClientUtils.awaitReady(client, node, Time.SYSTEM, WITHIN_MS);
                var sent = client.newClientRequest(node.idString(), new DescribeConfigsRequest.Builder(request), Time.SYSTEM.milliseconds(), true);
                for (var result : ((DescribeConfigsResponse) NetworkClientUtils.sendAndReceive(client, sent, Time.SYSTEM).responseBody()).data().results()) {
                    if (result.errorCode() != 0) throw new IllegalStateException(result.toString());
                    String topic = result.resourceType() == ConfigResource.Type.TOPIC.id() ? "topic " + result.resourceName() + " on " : "";
                    for (var one : result.configs())
                        if (!one.isSensitive() && one.value() != null)
                            fact("config " + topic + "broker " + node.id() + " " + one.name(),
                                one.value() + (one.configSource() == DescribeConfigsResponse.ConfigSource.DEFAULT_CONFIG.id() ? " (default)" : ""));
                }
            }
        }
    }

    static DescribeConfigsRequestData.DescribeConfigsResource all(ConfigResource.Type type, String name) {
        return new DescribeConfigsRequestData.DescribeConfigsResource().setResourceType(type.id()).setResourceName(name).setConfigurationKeys(null);
    }

    /** What the cluster decides for an administrator. */
    static void rules(Admin admin) throws Exception {
        fact("cluster", admin.describeCluster().clusterId().get());
        fact("acls", outcome(() -> admin.describeAcls(AclBindingFilter.ANY).values().get().stream().map(Object::toString).sorted().toList()));
        fact("deletion", outcome(() -> admin.deleteTopics(List.of("absent")).all().get()));
        var created = admin.createTopics(List.of(new NewTopic("new", Optional.empty(), Optional.empty())), new CreateTopicsOptions().validateOnly(true));
        fact("new topic", outcome(() -> created.numPartitions("new").get() + " partitions of " + created.replicationFactor("new").get()));
    }

    static String outcome(Callable<Object> attempt) throws Exception {
        try {
            return Objects.toString(attempt.call(), "allowed");
        } catch (ExecutionException | KafkaException error) {
            Throwable cause = error instanceof ExecutionException ? error.getCause() : error;
            if (cause instanceof AuthenticationException) return "rejected";
            return cause instanceof AuthorizationException ? "denied" : cause.getClass().getSimpleName();
        }
    }

    static Properties login(String address, String mechanism, String user, String password) throws IOException {
        String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
        return settings(userFile, "bootstrap.servers", address, "sasl.mechanism", mechanism, "sasl.jaas.config",
            "org.apache.kafka.common.security." + module + " required username=\"" + user + "\" password=\"" + password + "\";");
    }

    /** logins BROKER ADDRESS MECHANISM:USER:PASSWORD… A consumer's first request goes to that very broker. */
    static void logins(String[] a) throws Exception {
        for (int i = 3; i < a.length; i++) {
            String[] one = a[i].split(":");
            try (var consumer = new KafkaConsumer<>(login(a[2], one[0], one[1], one[2]), new StringDeserializer(), new StringDeserializer())) {
                fact("login broker " + a[1] + " " + a[i], outcome(() -> { consumer.listTopics(); return "accepted"; }));
            }
        }
    }

    /** The user tries what brokers authorize, and what controllers do. */
    static void rights(String address, String mechanism, String user, String password) throws Exception {
        Properties login = login(address, mechanism, user, password);
        String may = "right " + user + " ";
        try (Admin admin = Admin.create(login)) {
            fact(may + "list", outcome(() -> topics(admin)));
            fact(may + "group", outcome(() -> admin.listConsumerGroupOffsets("readers").partitionsToOffsetAndMetadata().get().size()));
            fact(may + "create", outcome(() -> admin.createTopics(
                List.of(new NewTopic("new", 1, (short) 1)), new CreateTopicsOptions().validateOnly(true)).all().get()));
            fact(may + "grow", outcome(() -> admin.createPartitions(
                Map.of(SCRATCH, NewPartitions.increaseTo(2)), new CreatePartitionsOptions().validateOnly(true)).all().get()));
            fact(may + "configure", outcome(() -> admin.alterConfigs(
                Map.of(new ConfigResource(ConfigResource.Type.TOPIC, SCRATCH), new Config(List.of())), new AlterConfigsOptions().validateOnly(true)).all().get()));
            fact(may + "delete", outcome(() -> admin.deleteTopics(List.of(SCRATCH)).all().get()));
            var nobody = new AccessControlEntryFilter("User:nobody", null, AclOperation.ANY, AclPermissionType.ANY);
            fact(may + "revoke", outcome(() -> admin.deleteAcls(List.of(new AclBindingFilter(ResourcePatternFilter.ANY, nobody))).all().get()));
        }
        login.putAll(Map.of("enable.idempotence", "false", "auto.offset.reset", "earliest", "fetch.max.wait.ms", "50"));
        try (var producer = new KafkaProducer<>(login, new StringSerializer(), new StringSerializer())) {
            fact(may + "write", outcome(() -> { producer.send(new ProducerRecord<>(SCRATCH, user)).get(); return null; }));
        }
        for (String topic : List.of("orders", "archive"))
            try (var consumer = new KafkaConsumer<>(login, new StringDeserializer(), new StringDeserializer())) {
                consumer.assign(List.of(new TopicPartition(topic, 0)));
                fact(may + "read " + topic, outcome(() -> consumer.poll(Duration.ofSeconds(60)).isEmpty() ? "nothing" : null));
            }
    }

    static void listener(String address) throws Exception {
        try (var consumer = new KafkaConsumer<>(
                Map.<String, Object>of("bootstrap.servers", address, "enable.metrics.push", "false"), new StringDeserializer(), new StringDeserializer())) {
            fact("listener " + address, outcome(() -> { consumer.listTopics(); return "answers"; }));
        }
    }
}
