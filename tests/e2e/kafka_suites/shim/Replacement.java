package shim;

import java.io.*;
import java.net.*;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import kafka.server.ControllerServer;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.utils.Utils;

/** Replaces one ControllerServer of a test with a Quorate process that has its id, ports, settings and features. */
public final class Replacement {
    /** Above 0: a test with one controller gets three, and the active one is killed at this interval. */
    static final long KILL_MS = Long.getLong("shim.kill.ms", 0);
    private static final int SIGKILL = 9, SIGTERM = 15;
    private static final Map<ControllerServer, Replacement> ALL = new ConcurrentHashMap<>();

    private static final class Node {
        int id, port, ownPort, pid;
        Path file, log;
    }

    private final ControllerServer server;
    private final int id;
    private final List<Node> nodes = new ArrayList<>();
    private final List<Socket> reservations = new ArrayList<>();
    private final Map<String, Integer> ports = new LinkedHashMap<>();
    private final Wire wire = new Wire();
    private Map<String, String> settings;
    private Path home;
    private boolean plain, running;

    private Replacement(ControllerServer server) {
        this.server = server;
        this.id = server.config().nodeId();
    }

    public static void startup(ControllerServer server) throws Exception {
        server.logger(); // the tests of a broker's log levels use this logger, which shares their JVM
        ALL.computeIfAbsent(server, Replacement::new).start();
    }

    public static void shutdown(ControllerServer server) throws Exception {
        Replacement one = ALL.get(server);
        if (one != null) one.stop(one.nodes.size() > 1 ? SIGKILL : SIGTERM);
    }

    /** Ends what a method has left, and says whether it asked for a controller at all. */
    static boolean stopAll() throws Exception {
        boolean any = !ALL.isEmpty();
        for (Replacement one : ALL.values()) {
            one.stop(SIGKILL);
            for (Socket reservation : one.reservations) reservation.close();
        }
        ALL.clear();
        StandIns.removeMeters();
        Settings.scram = null;
        return any;
    }

    private synchronized void start() throws Exception {
        if (running) return;
        try {
            if (nodes.isEmpty()) prepare();
            running = true;
            for (Node node : nodes) launch(node);
            for (Node node : nodes) awaitPort(node);
        } catch (Exception e) {
            stop(SIGKILL);
            // Lets the brokers of this test give up at once.
            server.socketServerFirstBoundPortFuture().completeExceptionally(e);
            throw e;
        }
        server.socketServerFirstBoundPortFuture().complete(nodes.get(0).port);
    }

    private synchronized void stop(int signal) throws Exception {
        if (!running) return;
        running = false;
        for (Node node : nodes) {
            Integer code = Forks.poll(node.pid);
            if (code != null) Main.report("failed", "a node exited with " + code + ": " + node.log);
            Forks.signal(node.pid, signal);
        }
        for (Node node : nodes) Forks.await(node.pid);
        for (Node node : nodes) saveDirectory(node);
    }

    /** The test deletes the directory, and Kafka's controller replays its log later. A restart replaces the copy. */
    private void saveDirectory(Node node) throws IOException {
        Path directory = home.resolve("quorate-" + node.id);
        if (!Files.isDirectory(directory)) return;
        Path copy = Main.logs.resolve("controller-" + node.id + "-" + node.port + ".metadata");
        Utils.delete(copy.toFile());
        Files.createDirectories(copy);
        try (var files = Files.list(directory)) {
            for (Path file : files.toList())
                if (!file.endsWith("reserve")) Files.copy(file, copy.resolve(file.getFileName()));
        }
    }

    private void launch(Node node) throws IOException {
        node.pid = Forks.run(node.log, List.of("controller", "start", node.file.toString()));
    }

    private void awaitPort(Node node) throws Exception {
        for (int round = 0; round < 2400 && Forks.poll(node.pid) == null; round++) {
            try (Socket probe = new Socket("127.0.0.1", node.ownPort)) {
                return;
            } catch (IOException e) {
                Thread.sleep(50);
            }
        }
        throw new IOException("Quorate does not start: " + errorIn(node.log));
    }

    private static String errorIn(Path log) throws IOException {
        return Files.readAllLines(log).stream().filter(l -> !l.toLowerCase().contains("warning")).map(String::trim)
            .collect(Collectors.joining(" "));
    }

    /** One thread for the whole run: Kafka's tests fail if a thread appears during a test. */
    static void killInTurn() {
        while (true) {
            try {
                Thread.sleep(KILL_MS);
                for (Replacement one : ALL.values()) one.killActive();
            } catch (Exception e) {
                Main.report("failed", "cannot kill the active controller: " + e);
            }
        }
    }

    private synchronized void killActive() throws Exception {
        if (!running || nodes.size() < 3) return;
        var quorum = wire.quorum();
        if (quorum.currentVoters().stream().anyMatch(v -> v.logEndOffset() < 0) || quorum.observers().isEmpty()) return;
        for (Node node : nodes) {
            if (node.id != quorum.leaderId()) continue;
            Forks.signal(node.pid, SIGKILL);
            Forks.await(node.pid);
            Main.report("kill", "" + node.id);
            Thread.sleep(1000);
            launch(node);
        }
    }

    private void prepare() throws Exception {
        settings = Settings.of(server);
        home = Path.of(settings.get("metadata.log.dir"));
        List<String> options = Settings.formatOptions(server);
        takePorts();
        plain = Settings.translate(settings, ports.keySet());
        addNode(id, ports.values().iterator().next());
        Map<Integer, String> voters = staticVoters();
        boolean votes = voters.containsKey(id);
        if (voters.isEmpty()) {
            voters = Settings.formattedVoters(home);
            // A voter whose disk was replaced starts as an observer.
            votes = voters.getOrDefault(id, "").endsWith(":" + ownDirectoryId());
        }
        if (plain) Settings.list(settings.get("controller.quorum.bootstrap.servers")).forEach(a -> wire.quorumPorts.add(portOf(a)));
        if (Main.className.endsWith(".UncleanLeaderElectionTest")) {
            int port = reserve(0);
            settings.put("quorate.metrics.listener", "127.0.0.1:" + port);
            StandIns.uncleanElections(port);
        }
        options.add(votes ? "--initial-controllers=" + joined(voters, "@") : "--no-initial-controllers");
        for (Node node : nodes) format(node, options);
        if (!votes) keepDirectoryId();
        StandIns.controller(server, ports, wire);
        if (!settings.getOrDefault("authorizer.class.name", "").isEmpty()) StandIns.authorizer(server, wire);
    }

    /** The test kit listens on the controller's ports already. */
    private void takePorts() throws IOException {
        for (String listener : Settings.list(settings.get("listeners"))) {
            String name = listener.substring(0, listener.indexOf(':')).toUpperCase();
            var bound = server.sharedServer().socketFactory().openServerSocket(name, new InetSocketAddress("127.0.0.1", portOf(listener)), 1, -1);
            int port = bound.socket().getLocalPort();
            bound.close();
            ports.put(name, reserve(port));
        }
    }

    /** A bound socket that does not listen keeps the port from brokers that ask for any, and lets the controller bind it. */
    private int reserve(int port) throws IOException {
        Socket socket = new Socket();
        reservations.add(socket);
        socket.setReuseAddress(true);
        socket.bind(new InetSocketAddress("127.0.0.1", port));
        return socket.getLocalPort();
    }

    /** Quorate's voters are always in the log, so `controller.quorum.voters` becomes the initial controllers. */
    private Map<Integer, String> staticVoters() throws IOException {
        Map<Integer, String> voters = new TreeMap<>();
        for (String voter : Settings.list(settings.remove("controller.quorum.voters"))) {
            int voterId = Integer.parseInt(voter.substring(0, voter.indexOf('@')));
            voters.put(voterId, "localhost:" + (voterId == id ? nodes.get(0).port : portOf(voter)));
        }
        if (KILL_MS > 0 && voters.size() == 1 && ports.size() == 1)
            for (int extra : List.of(9001, 9002)) voters.put(extra, "localhost:" + addNode(extra, reserve(0)).port);
        if (!voters.isEmpty()) settings.put("controller.quorum.bootstrap.servers", String.join(",", voters.values()));
        voters.replaceAll((voterId, address) -> address + ":" + new Uuid(0x1234567812345678L, voterId));
        return voters;
    }

    private Node addNode(int nodeId, int port) throws IOException {
        Node node = new Node();
        node.id = nodeId;
        node.port = port;
        node.ownPort = plain ? port : reserve(0);
        node.file = Main.logs.resolve("controller-" + nodeId + "-" + port + ".properties");
        node.log = Main.logs.resolve("controller-" + nodeId + "-" + port + ".log");
        nodes.add(node);
        wire.quorumPorts.add(node.ownPort);
        return node;
    }

    private void format(Node node, List<String> options) throws Exception {
        Map<String, Integer> listeners = new LinkedHashMap<>(ports);
        listeners.put(ports.keySet().iterator().next(), node.port);
        if (!plain) listeners.put(Settings.OWN_LISTENER, node.ownPort);
        Path directory = home.resolve("quorate-" + node.id);
        Properties file = new Properties();
        file.putAll(settings);
        file.putIfAbsent("min.insync.replicas", "1"); // a Kafka controller stores its default in a new cluster
        file.put("listeners", joined(listeners, "://localhost:"));
        file.put("controller.listener.names", String.join(",", listeners.keySet()));
        file.put("node.id", "" + node.id);
        file.put("metadata.log.dir", directory.toString());
        try (Writer out = Files.newBufferedWriter(node.file)) { file.store(out, null); }
        if (Files.exists(directory)) return;
        List<String> words = new ArrayList<>(List.of("storage", "format", node.file.toString(), "--cluster-id=" + server.clusterId()));
        words.addAll(options);
        if (Forks.await(Forks.run(node.log, words)) != 0) throw new IOException("Quorate does not format: " + errorIn(node.log));
    }

    /** A test adds an observer to the voters under the directory id that it chose itself. */
    private void keepDirectoryId() throws IOException {
        Path file = home.resolve("quorate-" + id + "/meta.properties");
        Files.writeString(file, Files.readString(file).replaceAll("(?m)^directory.id=.*$", "directory.id=" + ownDirectoryId()));
    }

    private Uuid ownDirectoryId() {
        return server.sharedServer().metaPropsEnsemble().logDirProps().get(home.toString()).directoryId().get();
    }

    private static int portOf(String address) {
        return Integer.parseInt(address.substring(address.lastIndexOf(':') + 1));
    }

    private static String joined(Map<?, ?> pairs, String separator) {
        return pairs.entrySet().stream().map(e -> e.getKey() + separator + e.getValue()).collect(Collectors.joining(","));
    }
}
