import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.pulsar.metadata.api.*;
import org.apache.pulsar.metadata.api.coordination.*;
import org.apache.pulsar.metadata.api.extended.*;
import org.apache.pulsar.metadata.coordination.impl.CoordinationServiceImpl;

/** Pulsar's metadata store keeps its lock, its leader and its recursive watch while it reads and writes in batches. */
public class Pulsar {
    static final String ELECTION = "/loadbalance/leader";
    static final int BATCH = 20;

    public static void main(String[] args) {
        Scenario.play(args, Pulsar::run);
    }

    static String parent(int round) {
        return "/managed-ledgers/round-" + round;
    }

    static void writeAndRead(MetadataStore writer, MetadataStore reader, int round) throws Exception {
        List<CompletableFuture<?>> calls = new ArrayList<>();
        for (int n = 0; n < BATCH; n++) {
            String path = parent(round) + "/" + n;
            calls.add(writer.put(path, new byte[200], Optional.empty()));
            calls.add(reader.get(path + "-missing"));
            calls.add(reader.getChildren(path));
        }
        for (CompletableFuture<?> call : calls) call.get();
    }

    static void run(String hosts, int[] ports) throws Exception {
        MetadataStoreConfig config = MetadataStoreConfig.builder().build();
        MetadataStoreExtended writer = MetadataStoreExtended.create("zk:" + hosts, config);
        MetadataStoreExtended reader = MetadataStoreExtended.create("zk:" + hosts, config);
        List<SessionEvent> events = new CopyOnWriteArrayList<>();
        writer.registerSessionListener(events::add);
        Set<String> notified = ConcurrentHashMap.newKeySet();
        reader.registerListener(notification -> notified.add(notification.getPath()));
        CoordinationService first = new CoordinationServiceImpl(writer), second = new CoordinationServiceImpl(reader);
        LeaderElection<String> leader = first.getLeaderElection(String.class, ELECTION, state -> {});
        LeaderElection<String> follower = second.getLeaderElection(String.class, ELECTION, state -> {});
        Scenario.expect(leader.elect("first").get() == LeaderElectionState.Leading, "the first does not lead");
        Scenario.expect(follower.elect("second").get() == LeaderElectionState.Following, "the second does not follow");
        ResourceLock<String> lock = first.getLockManager(String.class).acquireLock("/namespace/bundle", "first").get();
        AtomicInteger rounds = new AtomicInteger();
        Scenario.repeat(500, () -> {
            writeAndRead(writer, reader, rounds.get());
            return rounds.incrementAndGet();
        });

        for (int n = 0; n < 3; n++) {
            Scenario.failOver();
            int before = rounds.get();
            Scenario.waitFor("more writes", () -> rounds.get() > before + 2);
        }

        int done = rounds.get();
        reader.sync("/").get();
        for (int n = 0; n < done; n++)
            Scenario.expect(reader.getChildrenFromStore(parent(n)).get().size() == BATCH, parent(n) + " lacks children");
        Scenario.waitFor("the watch", () -> notified.contains(parent(done - 1) + "/" + (BATCH - 1)));
        Scenario.expect(!events.contains(SessionEvent.SessionLost), "the session was lost: " + events);
        Scenario.expect(!lock.getLockExpiredFuture().isDone(), "the lock has expired");
        Scenario.expect(follower.getState() == LeaderElectionState.Following, "the second leads too");
        leader.close();
        Scenario.waitFor("a new leader", () -> follower.getState() == LeaderElectionState.Leading);
    }
}
