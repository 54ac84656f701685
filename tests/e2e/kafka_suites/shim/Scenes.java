package shim;

import static org.junit.jupiter.api.Assertions.*;

import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.test.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.state.Stores;
import org.junit.jupiter.api.*;

/** A test of our own on Kafka's test kit, for the part that kills controllers. */
public class Scenes {
    static final int KEYS = 10, STEP = 300;

    /** Streams (exactly once, the streams protocol) and a share group, while a disk fails and a broker restarts. */
    @Test
    @Timeout(420)
    void streamsAndQueuesThroughFaults() throws Exception {
        var nodes = new TestKitNodes.Builder().setNumControllerNodes(1).setNumBrokerNodes(3).setNumDisksPerBroker(2).build();
        var builder = new KafkaClusterTestKit.Builder(nodes);
        for (String key : List.of("offsets.topic.num.partitions", "transaction.state.log.num.partitions", "share.coordinator.state.topic.num.partitions"))
            builder.setConfigProp(key, "3");
        builder.setConfigProp("default.replication.factor", "3").setConfigProp("min.insync.replicas", "2");
        try (var cluster = builder.build()) {
            cluster.format();
            cluster.startup();
            cluster.waitForReadyBrokers();
            String servers = cluster.bootstrapServers();
            var topology = new StreamsBuilder();
            topology.stream("words", Consumed.with(Serdes.String(), Serdes.String()))
                .groupBy((key, value) -> "k" + Integer.parseInt(value) % KEYS, Grouped.with(Serdes.String(), Serdes.String()))
                .count(Materialized.as(Stores.inMemoryKeyValueStore("counts"))).toStream().to("totals", Produced.with(Serdes.String(), Serdes.Long()));
            Properties streamsConfig = new Properties();
            streamsConfig.putAll(Map.of("bootstrap.servers", servers, "application.id", "counter", "group.protocol", "streams",
                "processing.guarantee", "exactly_once_v2", "statestore.cache.max.bytes", "0", "commit.interval.ms", "500",
                "transaction.timeout.ms", "60000", "state.dir", Files.createTempDirectory("state").toString()));
            try (Admin admin = Admin.create(Map.of("bootstrap.servers", servers));
                 var producer = new KafkaProducer<>(Map.of("bootstrap.servers", servers), new StringSerializer(), new StringSerializer());
                 var queue = new KafkaShareConsumer<>(Map.of("bootstrap.servers", servers, "group.id", "workers"), new StringDeserializer(), new StringDeserializer());
                 var reader = new KafkaConsumer<>(Map.of("bootstrap.servers", servers, "group.id", "readers", "group.protocol", "consumer",
                     "isolation.level", "read_committed", "auto.offset.reset", "earliest"), new StringDeserializer(), new LongDeserializer());
                 var streams = new KafkaStreams(topology.build(), streamsConfig)) {
                admin.createTopics(List.of(new NewTopic("words", 4, (short) 3), new NewTopic("totals", 2, (short) 3))).all().get();
                admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, "workers"),
                    List.of(new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET)))).all().get();
                streams.setUncaughtExceptionHandler(e -> StreamThreadExceptionResponse.REPLACE_THREAD);
                streams.start();
                queue.subscribe(List.of("words"));
                reader.subscribe(List.of("totals"));
                Set<String> worked = new HashSet<>();
                Map<String, Long> totals = new HashMap<>();
                var broker = cluster.brokers().get(1);
                Path disk = Path.of(new TreeSet<>(nodes.brokerNodes().get(1).logDataDirectories()).last());
                Path aside = disk.resolveSibling("failed-disk");
                for (int phase = 0, sent = 0; phase < 4; phase++) {
                    if (phase == 1) {
                        Files.move(disk, aside);
                        Files.createFile(disk);
                        until("the failed disk is noticed", () -> outOfSync(admin) > 0);
                    } else if (phase == 2) {
                        broker.shutdown();
                        Files.delete(disk);
                        Files.move(aside, disk);
                    } else if (phase == 3) {
                        broker.startup();
                    }
                    List<Future<RecordMetadata>> sends = new ArrayList<>();
                    for (int i = 0; i < STEP; i++, sent++) sends.add(producer.send(new ProducerRecord<>("words", "" + sent, "" + sent)));
                    for (var send : sends) send.get();
                    int wanted = sent;
                    int now = phase;
                    until(() -> "phase " + now + ": " + worked.size() + " worked, counted: " + totals + ", of " + wanted, () -> {
                        queue.poll(Duration.ofMillis(200)).forEach(r -> worked.add(r.value()));
                        // Exactly once: each count is one more than the one before it.
                        reader.poll(Duration.ofMillis(200)).forEach(r -> assertEquals(totals.merge(r.key(), 1L, Long::sum), r.value()));
                        // Kafka's share consumer stays at a broker with a failed disk, with Kafka's controller too.
                        return (now == 1 || worked.size() == wanted) && totals.values().stream().mapToLong(n -> n).sum() == wanted;
                    });
                }
                until("every replica is in sync again", () -> outOfSync(admin) == 0);
            }
        }
    }

    static long outOfSync(Admin admin) throws Exception {
        var names = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
        return admin.describeTopics(names).allTopicNames().get().values().stream().flatMap(t -> t.partitions().stream())
            .filter(p -> p.isr().size() < p.replicas().size()).count();
    }

    static void until(String what, Callable<Boolean> done) throws Exception {
        until(() -> what, done);
    }

    static void until(java.util.function.Supplier<String> what, Callable<Boolean> done) throws Exception {
        for (long end = System.nanoTime() + 120_000_000_000L; !done.call(); Thread.sleep(200))
            assertTrue(System.nanoTime() < end, () -> "not within two minutes: " + what.get());
    }
}
