package shim;

import java.io.*;
import java.net.NetworkInterface;
import java.nio.file.*;
import java.util.*;
import java.util.stream.Stream;
import org.junit.platform.engine.*;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.*;
import org.junit.platform.launcher.core.*;

/**
 * The Java end of worker.py. Reads `list CLASS` or `run CLASS METHOD FOLDER`, with tabs between the words.
 * Responds with lines of a kind and a text, the last of the kind `done`.
 */
public final class Main implements TestExecutionListener {
    private static final boolean CONTROL = Boolean.getBoolean("shim.control");
    private static final PrintStream EVENTS = System.out;
    private static final String PACKAGE = "org.apache.zookeeper.";
    /** Each method loads ZooKeeper's classes again, and they are not all freed. */
    private static final int METHODS_OF_A_JVM = 60;
    /** The running method, as `CLASS.METHOD`. */
    public static volatile String method;
    public static volatile Path logs;

    public static void main(String[] arguments) {
        try {
            serve();
        } catch (Throwable e) {
            e.printStackTrace();
        }
        Runtime.getRuntime().halt(1); // a test may have left threads
    }

    private static void serve() throws Exception {
        for (var link : Collections.list(NetworkInterface.getNetworkInterfaces()))
            if (!link.isLoopback()) throw new IllegalStateException("not in a network namespace: found " + link.getName());
        var requests = new BufferedReader(new InputStreamReader(System.in));
        System.setIn(InputStream.nullInputStream());
        System.setOut(System.err);
        System.setProperty("build.test.dir", System.getProperty("java.io.tmpdir"));
        if (!CONTROL) {
            Patch.write("patched");
            Forks.start();
        }
        Launcher launcher = LauncherFactory.create();
        ClassLoader forLists = new FreshClasses();
        int methods = 0;
        for (String line; (line = requests.readLine()) != null; report("done", "")) {
            String[] words = line.split("\t");
            if (words[0].equals("list")) {
                list(launcher, forLists.loadClass(PACKAGE + words[1]));
                continue;
            }
            method = words[1] + "." + words[2];
            logs = Path.of(words[3]);
            run(launcher, words[1], words[2]);
            // Apache's servers leave threads and JMX beans.
            if (CONTROL || ++methods == METHODS_OF_A_JVM) report("leak", "");
        }
    }

    private static void list(Launcher launcher, Class<?> tests) {
        TestPlan plan = launcher.discover(request(tests).build());
        for (TestIdentifier root : plan.getRoots())
            for (TestIdentifier test : plan.getDescendants(root))
                if (test.getSource().orElse(null) instanceof MethodSource source) report("method", source.getMethodName());
    }

    /** The tests change static fields and system properties. No method sees the changes of another. */
    private static void run(Launcher launcher, String className, String name) throws Exception {
        Properties before = (Properties) System.getProperties().clone();
        PostDiscoveryFilter named = test -> FilterResult.includedIf(
            test.getSource().orElse(null) instanceof MethodSource source && source.getMethodName().equals(name));
        ClassLoader loader = new FreshClasses();
        Thread.currentThread().setContextClassLoader(loader);
        launcher.execute(request(loader.loadClass(PACKAGE + className)).filters(named).build(), new Main());
        closeClients();
        if (!CONTROL && !Processes.killAll()) report("not applicable", "starts no server");
        System.setProperties(before);
        javax.security.auth.login.Configuration.setConfiguration(null);
    }

    /** A client that a test has left open would connect to the next test's server, which has the same port. */
    private static void closeClients() throws ReflectiveOperationException {
        for (Thread thread : Thread.getAllStackTraces().keySet()) {
            if (!thread.getClass().getName().endsWith("ClientCnxn$SendThread")) continue;
            var close = thread.getClass().getDeclaredMethod("close");
            close.setAccessible(true);
            close.invoke(thread);
        }
    }

    private static LauncherDiscoveryRequestBuilder request(Class<?> tests) {
        return LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectClass(tests))
            .configurationParameter("junit.jupiter.execution.timeout.default", "300s");
    }

    static void report(String kind, String text) {
        EVENTS.println(kind + "\t" + text.substring(0, Math.min(text.length(), 2000)).replaceAll("\\s+", " "));
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        Throwable error = result.getThrowable().orElse(null);
        if (error == null) {
            if (test.isTest()) report("passed", "");
            return;
        }
        var causes = Stream.iterate(error, Objects::nonNull, Throwable::getCause).limit(5).map(Throwable::toString).toList();
        report("failed", lineInTest(error) + String.join(" <- ", causes));
        try (var trace = new PrintWriter(new FileWriter(logs.resolve("failure.txt").toFile(), true))) {
            trace.println(test.getDisplayName());
            error.printStackTrace(trace);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /** Many assertions have no message, so only their place tells them apart. */
    private static String lineInTest(Throwable error) {
        return Stream.of(error.getStackTrace()).filter(frame -> frame.getClassName().matches(PACKAGE + ".*Test(\\$.*)?"))
            .findFirst().map(frame -> frame.getFileName() + ":" + frame.getLineNumber() + " ").orElse("");
    }
}
