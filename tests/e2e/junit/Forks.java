package shim;

import java.io.*;
import java.nio.file.Path;
import java.util.List;

/** The Java end of forks.py. */
public final class Forks {
    private static PrintWriter to;
    private static BufferedReader from;

    static void start() throws Exception {
        Process p = new ProcessBuilder(System.getProperty("shim.python"), "-m", "tests.e2e.junit.forks")
            .directory(new File(System.getProperty("shim.root")))
            .redirectError(ProcessBuilder.Redirect.INHERIT).start();
        to = new PrintWriter(p.getOutputStream(), true);
        from = p.inputReader();
        // The first command waits for the imports, which must not count towards the timeout of a test.
        await(run(Path.of("jvm.log").toAbsolutePath(), List.of("storage", "random-uuid")));
    }

    private static synchronized String ask(String line) throws IOException {
        to.println(line);
        return from.readLine();
    }

    public static int run(Path log, List<String> words) throws IOException {
        return Integer.parseInt(ask("run\t" + log + "\t" + String.join("\t", words)));
    }

    /** The exit code; null while it runs. */
    public static Integer poll(int pid) throws IOException {
        String answer = ask("poll\t" + pid);
        return answer.equals("running") ? null : Integer.valueOf(answer);
    }

    public static void signal(int pid, int number) throws IOException {
        ask("signal\t" + pid + "\t" + number);
    }

    public static int await(int pid) throws Exception {
        for (int round = 0; round < 2400; round++, Thread.sleep(50)) {
            Integer code = poll(pid);
            if (code != null) return code;
        }
        throw new IOException("process " + pid + " did not end within two minutes");
    }
}
