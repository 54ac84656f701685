package shim.swap;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.file.*;
import java.util.*;
import org.apache.zookeeper.PortAssignment;
import org.apache.zookeeper.server.*;
import shim.*;

/** Starts a standalone member in place of the test's server, on the same port. */
public final class Standalone extends ServerCnxnFactory {
    private InetSocketAddress address;
    private int maxPerHost;
    private Path config;

    @Override
    public void configure(InetSocketAddress address, int maxPerHost, int backlog, boolean secure) {
        this.address = address.getPort() == 0 ? new InetSocketAddress(address.getAddress(), PortAssignment.unique()) : address;
        this.maxPerHost = maxPerHost;
        this.secure = secure;
    }

    @Override
    public void startup(ZooKeeperServer server, boolean start) throws IOException, InterruptedException {
        // Other tests must not get the server, which never starts: they could pass on its empty tree.
        if (Inside.isAboutContainers()) zkServer = server;
        Path folder = server.getTxnLogFactory().getSnapDir().toPath().resolveSibling("quorate");
        String portKey = secure ? "secureClientPort" : "clientPort";
        config = Files.write(folder.resolveSibling("quorate.cfg"), List.of(
            "dataDir=" + folder,
            portKey + "=" + address.getPort(),
            portKey + "Address=" + (address.getAddress().isAnyLocalAddress() ? "" : address.getAddress().getHostAddress()),
            "tickTime=" + server.getTickTime(),
            "maxClientCnxns=" + Math.max(0, maxPerHost),
            "minSessionTimeout=" + server.getMinSessionTimeout(),
            "maxSessionTimeout=" + server.getMaxSessionTimeout()));
        Processes.start(config, Settings.overrides());
        Processes.await(config);
    }

    @Override
    public void shutdown() {
        Processes.kill(config);
    }

    @Override public int getLocalPort() { return address.getPort(); }
    @Override public InetSocketAddress getLocalAddress() { return address; }
    @Override public int getMaxClientCnxnsPerHost() { throw Inside.refusal(); }
    @Override public void setMaxClientCnxnsPerHost(int max) { throw Inside.refusal(); }
    @Override public Iterable<ServerCnxn> getConnections() { throw Inside.refusal(); }
    @Override public void reconfigure(InetSocketAddress address) { throw Inside.refusal(); }
    @Override public int getSocketListenBacklog() { throw Inside.refusal(); }
    @Override public void closeAll(ServerCnxn.DisconnectReason reason) { throw Inside.refusal(); }
    @Override public void resetAllConnectionStats() { throw Inside.refusal(); }
    @Override public Iterable<Map<String, Object>> getAllConnectionInfo(boolean brief) { throw Inside.refusal(); }
    @Override public void start() { throw Inside.refusal(); }
    @Override public void join() {}
}
