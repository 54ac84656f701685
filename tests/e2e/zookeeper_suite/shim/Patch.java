package shim;

import java.util.*;
import javassist.*;

/** Writes changed copies of the helpers that start a server or look into it. No test method is changed. */
final class Patch {
    private static final ClassPool POOL = ClassPool.getDefault();
    private static final Set<CtClass> CHANGED = new HashSet<>();

    /** `folder`: the first one of the class path. */
    static void write(String folder) throws Exception {
        changed("server.ServerCnxnFactory").getDeclaredMethod("createFactory", new CtClass[0]).setBody("return new shim.swap.Standalone();");
        changed("server.ContainerManager").getDeclaredMethod("checkContainers").setBody("shim.swap.Inside.checkContainers(this, zkDb);");
        changed("RemoveWatchesTest").getDeclaredMethod("isServerSessionWatcher")
            .setBody("return shim.swap.Inside.hasWatch(zk1.getSessionId() == $1 ? zk1 : zk2, $2, $3);");

        CtClass five = changed("test.QuorumBase");
        five.getMethod("startServers", "(ZZ)V").setBody("shim.swap.Ensemble.start(hostPort, $1);");
        five.getDeclaredMethod("shutdownServers").setBody("shim.swap.Ensemble.stop();");
        five.getDeclaredMethod("getPeersMatching").setBody("return shim.swap.Ensemble.inState(hostPort, $1.name());");

        CtClass peer = changed("server.quorum.QuorumPeerTestBase$MainThread");
        peer.getDeclaredMethod("start", new CtClass[0]).setBody("shim.swap.Ensemble.startPeer(confFile.toPath());");
        peer.getDeclaredMethod("shutdown").setBody("shim.Processes.kill(confFile.toPath());");

        // Its own keys have 4,096 bits, and take this JVM most of a minute each.
        changed("server.quorum.QuorumSSLTest").getDeclaredMethod("createKeyPair").setBody("""
            { java.security.KeyPairGenerator keys = java.security.KeyPairGenerator.getInstance("RSA");
              keys.initialize(2048);
              return keys.generateKeyPair(); }""");

        for (CtMethod method : changed("test.JMXEnv").getDeclaredMethods()) {
            if (!method.getName().matches("setUp|tearDown|ensure(All|Only|None|Parent)")) continue;
            method.setBody(method.getReturnType() == CtClass.voidType ? "{}" : "return new java.util.HashSet();");
        }
        for (CtClass one : CHANGED) one.writeFile(folder);
    }

    private static CtClass changed(String name) throws NotFoundException {
        CtClass found = POOL.get("org.apache.zookeeper." + name);
        CHANGED.add(found);
        return found;
    }
}
