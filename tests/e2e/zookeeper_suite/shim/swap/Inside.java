package shim.swap;

import org.apache.zookeeper.*;
import org.apache.zookeeper.proto.*;
import org.apache.zookeeper.server.*;
import shim.Main;

/** Stands in where a test's helper uses the objects of its server. */
public final class Inside {
    static final int CHECK_INTERVAL_MS = 100;

    static boolean isAboutContainers() {
        return Main.method.startsWith("server.CreateContainerTest.");
    }

    static RuntimeException refusal() {
        return new UnsupportedOperationException("the test reaches into the server's JVM");
    }

    /**
     * Waits for several of the member's own checks, and then ends the test's wait for a deletion.
     * The test goes on to ask the member whether the container is gone.
     */
    public static void checkContainers(ContainerManager manager, ZKDatabase database) throws InterruptedException {
        if (manager.getClass() != ContainerManager.class) throw refusal();
        Thread.sleep(10 * CHECK_INTERVAL_MS);
        database.addCommittedProposal(new Request(0, 0, ZooDefs.OpCode.deleteContainer, null, null, 0));
    }

    /** Asks over the wire what the test would look up in the server's tree. */
    public static boolean hasWatch(ZooKeeper client, String path, Watcher.WatcherType type) throws InterruptedException {
        RequestHeader header = new RequestHeader(0, ZooDefs.OpCode.checkWatches);
        return ((TestableZooKeeper) client).submitRequest(header, new CheckWatchesRequest(path, type.getIntValue()), null, null).getErr() == 0;
    }
}
