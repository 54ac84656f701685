package shim;

import java.io.IOException;
import java.nio.file.*;
import java.util.*;

/** The members that the running method has started, each under the path of its zoo.cfg. */
public final class Processes {
    private record Member(int pid, Path log) {}

    private static final int SIGKILL = 9;
    private static final int START_WITHIN_MS = 120_000;
    private static final int POLL_MS = 20;
    private static final Map<Path, Member> RUNNING = new HashMap<>();
    private static int starts;

    public static synchronized void start(Path config, Map<String, String> overrides) throws IOException {
        List<String> words = new ArrayList<>(List.of("zookeeper", "start", config.toString(), "--output", "json"));
        overrides.forEach((key, value) -> words.addAll(List.of("-D", key + "=" + value)));
        Path log = Files.createFile(Main.logs.resolve("member-" + ++starts + ".log"));
        RUNNING.put(config, new Member(Forks.run(log, words), log));
    }

    /** Waits for the line that a member prints when it is ready. */
    public static void await(Path config) throws IOException, InterruptedException {
        Member member = find(config);
        for (int waited = 0; !Files.readString(member.log).contains("\"address\""); waited += POLL_MS) {
            if (Forks.poll(member.pid) != null || waited > START_WITHIN_MS) {
                forget(config);
                throw new IOException("the member does not start: " + errorIn(member.log));
            }
            Thread.sleep(POLL_MS);
        }
    }

    /** The tests stop servers without warning the others, so a kill is the closest to that. */
    public static void kill(Path config) {
        try {
            Member member = find(config);
            if (member == null) return;
            Integer code = Forks.poll(member.pid);
            if (code != null) Main.report("failed", "a node exited with " + code + ": " + errorIn(member.log));
            forget(config);
        } catch (IOException e) {
            throw new IllegalStateException(e);
        }
    }

    /** Ends what a method has left, and says whether it started a member at all. */
    static synchronized boolean killAll() {
        List.copyOf(RUNNING.keySet()).forEach(Processes::kill);
        boolean hasStarted = starts > 0;
        starts = 0;
        return hasStarted;
    }

    private static synchronized Member find(Path config) {
        return RUNNING.get(config);
    }

    private static synchronized void forget(Path config) throws IOException {
        int pid = RUNNING.remove(config).pid;
        Forks.signal(pid, SIGKILL);
        try {
            Forks.await(pid);
        } catch (Exception e) {
            throw new IOException(e);
        }
    }

    private static String errorIn(Path log) throws IOException {
        String text = Files.readString(log);
        return text.substring(Math.max(0, text.indexOf("\"error\"")));
    }
}
