import java.lang.reflect.Proxy;
import java.nio.ByteBuffer;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;
import kafka.server.KafkaRaftServer;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.security.scram.internals.ScramMechanism;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.common.utils.internals.BufferSupplier;
import org.apache.kafka.common.utils.internals.LogContext;
import org.apache.kafka.controller.QuorumController;
import org.apache.kafka.controller.QuorumFeatures;
import org.apache.kafka.controller.metrics.*;
import org.apache.kafka.image.*;
import org.apache.kafka.image.loader.*;
import org.apache.kafka.image.publisher.*;
import org.apache.kafka.image.writer.*;
import org.apache.kafka.metadata.MetadataRecordSerde;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.apache.kafka.metadata.publisher.*;
import org.apache.kafka.raft.*;
import org.apache.kafka.raft.internals.RecordsBatchReader;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.common.*;
import org.apache.kafka.server.config.DefaultSupportedConfigChecker;
import org.apache.kafka.server.fault.FaultHandler;
import org.apache.kafka.snapshot.*;

/**
 * Replays saved logs with the QuorumController and the MetadataLoader of Apache Kafka. Only their Raft client is missing.
 *
 * It takes a directory with a folder for each log. It prints "log NAME", then a line for each fault, then "replayed RECORDS".
 */
public class Replay {
    static final String LOG = "00000000000000000000.log";
    static final int NODE = 3000;
    static final int MAX_BATCH_BYTES = KafkaRaftClient.MAX_BATCH_SIZE_BYTES;
    static final LogContext CONTEXT = new LogContext();
    static final DefaultSupportedConfigChecker SUPPORTED_CONFIGS = new DefaultSupportedConfigChecker();

    record StoredBatch(long baseOffset, long endOffset, int epoch, ByteBuffer data) {}

    public static void main(String[] arguments) throws Exception {
        for (Path folder : sorted(Path.of(arguments[0]))) {
            System.out.println("log " + folder.getFileName());
            long records = 0;
            try {
                records = judge(folder);
            } catch (Exception e) {
                fault("the replay", "ended", e);
            }
            System.out.println("replayed " + records);
        }
        System.exit(0);
    }

    /** A new node begins at the log's start, and another at each snapshot. All must end with the same image. */
    static long judge(Path folder) throws Exception {
        List<StoredBatch> log = batches(folder.resolve(LOG));
        List<List<Object>> images = new ArrayList<>();
        if (!log.isEmpty() && log.get(0).baseOffset() == 0) {
            try (Node node = new Node("from the start")) {
                images.add(node.follow(log));
            }
        }
        for (Path file : sorted(folder)) {
            Optional<SnapshotPath> snapshot = Snapshots.parse(file);
            if (snapshot.isEmpty()) continue;
            try (Node node = new Node("from " + file.getFileName())) {
                node.load(folder, snapshot.get().snapshotId());
                images.add(node.follow(log));
                compare(node.name, images.get(0), images.get(images.size() - 1));
            }
        }
        if (images.isEmpty()) fault("the log", "has neither its start nor a snapshot", null);
        return log.stream().mapToLong(batch -> batch.endOffset() - batch.baseOffset()).sum();
    }

    static void compare(String name, List<Object> expected, List<Object> found) {
        for (int part = 0; part < expected.size(); part++) {
            if (!expected.get(part).equals(found.get(part)))
                fault(name, "the image differs: " + found.get(part) + " instead of " + expected.get(part), null);
        }
    }

    static RuntimeException fault(String where, String what, Throwable cause) {
        StringBuilder text = new StringBuilder(where + ": " + what);
        for (Throwable next = cause; next != null; next = next.getCause()) text.append(": ").append(next);
        System.out.println(text.toString().replace('\n', ' '));
        return new RuntimeException(what, cause);
    }

    static List<Path> sorted(Path directory) throws Exception {
        try (var files = Files.list(directory)) {
            return files.sorted().toList();
        }
    }

    static List<StoredBatch> batches(Path file) throws Exception {
        ByteBuffer data = ByteBuffer.wrap(Files.readAllBytes(file));
        List<StoredBatch> found = new ArrayList<>();
        int position = 0;
        for (var batch : MemoryRecords.readableRecords(data.duplicate()).batches()) {
            ByteBuffer own = data.slice(position, batch.sizeInBytes());
            found.add(new StoredBatch(batch.baseOffset(), batch.nextOffset(), batch.partitionLeaderEpoch(), own));
            position += batch.sizeInBytes();
        }
        if (position != data.limit()) fault("the log", "ends inside a batch", null);
        return found;
    }

    /** The two listeners of a controller's Raft client. The loader has the publishers that need no server around them. */
    static final class Node implements AutoCloseable {
        final String name;
        final List<RaftClient.Listener<ApiMessageAndVersion>> listeners = new ArrayList<>();
        final QuorumController controller;
        final MetadataLoader loader;
        volatile MetadataImage image = MetadataImage.EMPTY;
        volatile long endOffset;
        int epoch;

        Node(String name) throws Exception {
            this.name = name;
            controller = new QuorumController.Builder(NODE, "cluster")
                .setRaftClient(raftClient())
                .setFatalFaultHandler(faults("controller"))
                .setNonFatalFaultHandler(faults("controller"))
                .setConfigSchema(KafkaRaftServer.configSchema())
                .setSupportedConfigChecker(SUPPORTED_CONFIGS)
                .setQuorumFeatures(new QuorumFeatures(NODE, QuorumFeatures.defaultSupportedFeatureMap(false), List.of(NODE)))
                .setBootstrapMetadata(BootstrapMetadata.fromVersion(MetadataVersion.LATEST_PRODUCTION, "unused"))
                .setUncleanLeaderElectionCheckIntervalMs(TimeUnit.HOURS.toMillis(1))
                .setControllerPerformanceAlwaysLogThresholdMs(TimeUnit.HOURS.toMillis(1))
                .build();
            loader = new MetadataLoader.Builder()
                .setNodeId(NODE)
                .setFaultHandler(faults("loader"))
                .setSupportedConfigChecker(SUPPORTED_CONFIGS)
                .setHighWaterMarkAccessor(() -> OptionalLong.of(0))
                .build();
            listeners.add(loader);
            loader.installPublishers(publishers()).get();
        }

        FaultHandler faults(String part) {
            return (what, cause) -> fault(name + ", " + part, what, cause);
        }

        List<MetadataPublisher> publishers() {
            FaultHandler faults = faults("publisher");
            StandardAuthorizer authorizer = new StandardAuthorizer();
            authorizer.configure(Map.of("node.id", NODE));
            Plugin<Authorizer> plugin = Plugin.wrapInstance(authorizer, new Metrics(), "authorizer.class.name");
            var mechanisms = ScramMechanism.mechanismNames();
            return List.of(
                new FeaturesPublisher(CONTEXT, faults),
                new ControllerRegistrationsPublisher(),
                new ControllerMetadataMetricsPublisher(new ControllerMetadataMetrics(Optional.empty()), faults),
                new ScramPublisher(NODE, faults, "controller", new CredentialProvider(mechanisms, new DelegationTokenCache(mechanisms))),
                new AclPublisher(NODE, faults, "controller", Optional.of(plugin)),
                new MetadataPublisher() {
                    public String name() { return "image"; }
                    public void onMetadataUpdate(MetadataDelta delta, MetadataImage next, LoaderManifest manifest) { image = next; }
                });
        }

        /** It takes the records of an activation, and commits none of them. */
        @SuppressWarnings("unchecked")
        RaftClient<ApiMessageAndVersion> raftClient() {
            return (RaftClient<ApiMessageAndVersion>) Proxy.newProxyInstance(
                Replay.class.getClassLoader(), new Class<?>[] {RaftClient.class}, (proxy, method, values) -> switch (method.getName()) {
                    case "register" -> listeners.add((RaftClient.Listener<ApiMessageAndVersion>) values[0]);
                    case "logEndOffset" -> endOffset;
                    case "kraftVersion" -> KRaftVersion.KRAFT_VERSION_1;
                    case "leaderAndEpoch" -> LeaderAndEpoch.UNKNOWN;
                    case "prepareAppend" -> (endOffset += ((List<?>) values[1]).size()) - 1;
                    case "schedulePreparedAppend", "resign" -> null;
                    default -> throw new UnsupportedOperationException(method.getName());
                });
        }

        void load(Path folder, OffsetAndEpoch id) {
            for (var listener : listeners) {
                listener.handleLoadSnapshot(RecordsSnapshotReader.of(
                    FileRawSnapshotReader.open(folder, id), MetadataRecordSerde.INSTANCE, BufferSupplier.create(), MAX_BATCH_BYTES, true, CONTEXT));
            }
            endOffset = id.offset();
            epoch = id.epoch();
        }

        /** Commits the rest of the log batch by batch, writes a snapshot, and becomes active. Returns the parts of the image. */
        List<Object> follow(List<StoredBatch> log) throws Exception {
            for (StoredBatch batch : log) {
                if (batch.endOffset() > endOffset) commit(batch);
            }
            awaitBoth();
            if (!image.isEmpty()) {
                var options = new ImageWriterOptions.Builder(image).setLossHandler(loss -> fault(name, "its snapshot loses", loss));
                image.write(new RecordListWriter(), options.build());
            }
            listeners.get(0).handleLeaderChange(new LeaderAndEpoch(OptionalInt.of(NODE), epoch + 1));
            awaitBoth();
            if (!controller.isActive()) fault(name, "the controller does not become active", null);
            return List.of(image.features(), image.cluster(), image.topics(), image.configs(), image.clientQuotas(),
                image.producerIds(), image.acls(), image.scram(), image.delegationTokens());
        }

        void commit(StoredBatch batch) {
            if (batch.baseOffset() != endOffset) fault(name, "a batch begins at " + batch.baseOffset() + ", not at " + endOffset, null);
            for (var listener : listeners) {
                listener.handleCommit(RecordsBatchReader.of(batch.baseOffset(), MemoryRecords.readableRecords(batch.data().duplicate()),
                    MetadataRecordSerde.INSTANCE, BufferSupplier.create(), MAX_BATCH_BYTES, reader -> {}, true, CONTEXT));
            }
            endOffset = batch.endOffset();
            epoch = batch.epoch();
        }

        /** An event may add another to its queue, as the first image and the activation do. So each queue is awaited twice. */
        void awaitBoth() throws Exception {
            var awaitLoader = MetadataLoader.class.getDeclaredMethod("waitForAllEventsToBeHandled");
            awaitLoader.setAccessible(true);
            for (int round = 0; round < 2; round++) {
                awaitLoader.invoke(loader);
                CountDownLatch done = new CountDownLatch(1);
                controller.appendControlEvent("await", done::countDown);
                done.await();
            }
        }

        public void close() throws Exception {
            controller.close();
            loader.close();
        }
    }
}
