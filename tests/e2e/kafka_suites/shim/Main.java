package shim;

import java.io.*;
import java.net.NetworkInterface;
import java.nio.file.*;
import java.util.*;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.*;
import org.junit.platform.engine.*;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.*;
import org.junit.platform.launcher.core.*;
import org.opentest4j.TestAbortedException;

/**
 * The Java end of worker.py. Reads `list CLASS` or `run CLASS METHOD FOLDER LOOSE`, with tabs between the words.
 * Responds with lines of a kind and a text, the last of the kind `done`.
 */
public final class Main implements TestExecutionListener, ExecutionCondition {
    private static final boolean CONTROL = Boolean.getBoolean("shim.control");
    private static final PrintStream EVENTS = System.out;
    private static final String ABSENT_OBJECT = "(?s).*(NullPointerException.*(Controller|Shared)Server\\.|ClassCastException.*_\\$\\$_jvst).*";
    private static final Map<String, List<TestIdentifier>> DISCOVERED = new HashMap<>();
    public static volatile String className;
    static volatile Path logs;
    private static volatile String whyNotApplicable;

    public static void main(String[] looseClasses) {
        try {
            serve(looseClasses);
        } catch (Throwable e) {
            e.printStackTrace();
        }
        Runtime.getRuntime().halt(1); // a failed test may have left threads
    }

    private static void serve(String[] looseClasses) throws Exception {
        for (var link : Collections.list(NetworkInterface.getNetworkInterfaces()))
            if (!link.isLoopback()) throw new IllegalStateException("not in a network namespace: found " + link.getName());
        var requests = new BufferedReader(new InputStreamReader(System.in));
        System.setIn(InputStream.nullInputStream());
        System.setOut(System.err);
        if (!CONTROL) {
            Patch.write("patched", looseClasses);
            Forks.start();
            if (Replacement.KILL_MS > 0) new Thread(Replacement::killInTurn, "shim-killer").start();
        }
        Launcher launcher = LauncherFactory.create();
        for (String line; (line = requests.readLine()) != null; report("done", "")) {
            String[] words = line.split("\t");
            className = words[1];
            var tests = DISCOVERED.computeIfAbsent(className, name -> discover(launcher));
            if (words[0].equals("list")) {
                tests.forEach(test -> report("method", source(test).getMethodName()));
                continue;
            }
            logs = Path.of(words[3]);
            Wording.reset(Boolean.parseBoolean(words[4]));
            launcher.execute(request(tests.stream().filter(test -> source(test).getMethodName().equals(words[2]))
                .map(test -> DiscoverySelectors.selectUniqueId(test.getUniqueId())).toList()), new Main());
            if (!CONTROL && !Replacement.stopAll()) report("not applicable", "starts no separate controller");
            for (Thread thread : Thread.getAllStackTraces().keySet())
                if (thread.getName().matches(".*(kafka-|event-handler|data-plane).*")) report("leak", thread.getName());
        }
    }

    /** In a class with @ClusterTest, the other methods are unit tests, and some of them name fixed ports. */
    private static List<TestIdentifier> discover(Launcher launcher) {
        TestPlan plan = launcher.discover(request(List.of(DiscoverySelectors.selectClass(className))));
        var all = plan.getRoots().stream().flatMap(root -> plan.getDescendants(root).stream()).filter(test -> source(test) != null).toList();
        var withCluster = all.stream().filter(test -> Stream.of(source(test).getJavaMethod().getAnnotations())
            .anyMatch(a -> a.annotationType().getSimpleName().startsWith("ClusterTe"))).toList();
        return withCluster.isEmpty() ? all : withCluster;
    }

    private static MethodSource source(TestIdentifier test) {
        return test.getSource().orElse(null) instanceof MethodSource method ? method : null;
    }

    private static LauncherDiscoveryRequest request(List<? extends DiscoverySelector> selectors) {
        return LauncherDiscoveryRequestBuilder.request().selectors(selectors)
            .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
            // Kafka's harnesses read a test's parameters from its display name.
            .configurationParameter("junit.jupiter.params.displayname.default", "{displayName}.{argumentsWithNames}")
            .configurationParameter("junit.jupiter.execution.timeout.default", "300s").build();
    }

    static void report(String kind, String text) {
        EVENTS.println(kind + "\t" + text.substring(0, Math.min(text.length(), 2000)).replaceAll("\\s+", " "));
    }

    /** The reason is kept, because harnesses wrap or swallow the exception. */
    static RuntimeException notApplicable(String why) {
        explainFailure(why);
        return new TestAbortedException(why);
    }

    /** If the running test fails, it counts as not applicable, for this reason. */
    static void explainFailure(String why) {
        if (whyNotApplicable == null) whyNotApplicable = why;
    }

    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        return context.getDisplayName().contains("Raft-Combined")
            ? ConditionEvaluationResult.disabled("combined mode") : ConditionEvaluationResult.enabled("");
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        whyNotApplicable = null;
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        Throwable error = result.getThrowable().orElse(null);
        if (error == null) {
            if (test.isTest()) report("passed", "");
            return;
        }
        String text = String.join(" <- ", Stream.iterate(error, Objects::nonNull, Throwable::getCause).limit(5).map(Throwable::toString).toList());
        if (whyNotApplicable != null) report("not applicable", whyNotApplicable);
        else if (!CONTROL && text.matches(ABSENT_OBJECT)) report("not applicable", "looks inside the controller: " + text);
        else report(error instanceof TestAbortedException ? "not applicable" : "failed", text);
        try (var trace = new PrintWriter(new FileWriter(logs.resolve("failure.txt").toFile(), true))) {
            trace.println(test.getDisplayName());
            error.printStackTrace(trace);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}
