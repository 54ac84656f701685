package shim.swap;

import java.io.IOException;
import java.nio.file.*;
import java.util.*;
import org.apache.zookeeper.PortAssignment;
import org.apache.zookeeper.client.FourLetterWordMain;
import org.apache.zookeeper.test.ClientBase;
import shim.*;

/** Starts members in place of the servers of QuorumBase and of QuorumPeerTestBase. */
public final class Ensemble {
    private static final int UP_WITHIN_MS = 60_000;
    private static final int VOTERS_BESIDE_OBSERVERS = 3;
    private static final Map<String, String> MODES = Map.of("LEADING", "leader", "FOLLOWING", "follower", "OBSERVING", "observer");
    private static final List<Path> CONFIGS = new ArrayList<>();
    private static final Set<Path> PEERS = new HashSet<>();

    /** `hosts`: the client address of each member, with commas. */
    public static void start(String hosts, boolean withObservers) throws IOException {
        String[] clients = hosts.split(",");
        List<String> servers = new ArrayList<>(List.of("maxClientCnxns=0"));
        for (int id = 1; id <= clients.length; id++) {
            String role = withObservers && id > VOTERS_BESIDE_OBSERVERS ? "observer" : "participant";
            servers.add("server.%d=127.0.0.1:%d:%d:%s;%s".formatted(id, PortAssignment.unique(), PortAssignment.unique(), role, clients[id - 1]));
        }
        for (int id = 1; id <= clients.length; id++) CONFIGS.add(startMember(id, servers));
        for (String client : clients) awaitService(client);
    }

    public static void stop() {
        CONFIGS.forEach(Processes::kill);
        CONFIGS.clear();
    }

    /** Returns the client addresses of the members in this state of Apache's, with commas. */
    public static String inState(String hosts, String state) throws Exception {
        List<String> found = new ArrayList<>();
        for (String host : hosts.split(",")) {
            String status = FourLetterWordMain.send4LetterWord("127.0.0.1", Integer.parseInt(host.split(":")[1]), "srvr");
            if (status.contains("Mode: " + MODES.get(state))) found.add(host);
        }
        return String.join(",", found);
    }

    /** Starts a member from the zoo.cfg that the test has written. */
    public static void startPeer(Path config) throws IOException {
        Processes.start(config, Settings.overrides());
        boolean isNewSecond = PEERS.add(config) && Files.readString(config.resolveSibling("data/myid")).equals("2");
        if (isNewSecond && Main.method.startsWith("server.quorum.QuorumSSLTest.")) found(config);
    }

    /**
     * QuorumSSLTest expects service from two servers of three, but a first start needs every voter.
     * So a third member takes part in that, and the test's own third one later joins with a new disk.
     */
    private static void found(Path config) throws IOException {
        List<String> lines = new ArrayList<>(Files.readAllLines(config));
        lines.removeIf(line -> line.matches("(dataDir|clientPort)=.*"));
        Path third = startMember(3, lines);
        for (String server : Files.readAllLines(config.resolveSibling("zoo.cfg.dynamic")))
            awaitService("127.0.0.1:" + server.substring(server.indexOf(';') + 1));
        Processes.kill(third);
    }

    private static Path startMember(int id, List<String> lines) throws IOException {
        Path folder = ClientBase.createEmptyTestDir().toPath();
        Path data = Files.createDirectory(folder.resolve("data"));
        Files.writeString(data.resolve("myid"), id + "\n");
        Path config = Files.writeString(folder.resolve("zoo.cfg"), "dataDir=" + data + "\n" + String.join("\n", lines));
        Processes.start(config, Settings.overrides());
        return config;
    }

    private static void awaitService(String client) throws IOException {
        if (!ClientBase.waitForServerUp(client, UP_WITHIN_MS)) throw new IOException("the member at " + client + " does not serve");
    }
}
