import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.util.Arrays;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;

/** The Java side of `Program.play` in program.py. A program's arguments are the connect string and free ports. */
class Scenario {
    interface Body {
        void run(String hosts, int[] ports) throws Exception;
    }

    private static final long WITHIN_S = 240;
    private static final BufferedReader IN = new BufferedReader(new InputStreamReader(System.in));
    private static final PrintStream OUT = System.out;

    /** Ends the JVM, because the systems' threads would keep it alive. */
    static void play(String[] args, Body body) {
        System.setOut(System.err); // some systems log to the standard output
        try {
            body.run(args[0], Arrays.stream(args).skip(1).mapToInt(Integer::parseInt).toArray());
            OUT.println("passed");
            Runtime.getRuntime().halt(0);
        } catch (Throwable error) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }

    /** Tells the test a word, and waits for its next line. */
    static void ask(String word) throws Exception {
        OUT.println(word);
        expect(IN.readLine() != null, "the test has ended");
    }

    /** Returns when the leader has been killed and all members serve again. */
    static void failOver() throws Exception {
        ask("failover");
    }

    static void expect(boolean holds, String otherwise) {
        if (!holds) throw new AssertionError(otherwise);
    }

    /** An exception of the condition counts as false. */
    static void waitFor(String what, Callable<Boolean> condition) throws InterruptedException {
        long start = System.nanoTime();
        Exception last = null;
        while (System.nanoTime() - start < TimeUnit.SECONDS.toNanos(WITHIN_S)) {
            try {
                if (condition.call()) return;
            } catch (Exception error) {
                last = error;
            }
            Thread.sleep(300);
        }
        throw new AssertionError("waited in vain for " + what, last);
    }

    /** Repeats a step until the JVM ends. A step may fail during a failover. */
    static void repeat(long pauseMs, Callable<?> step) {
        new Thread(() -> {
            while (true) {
                try {
                    Thread.sleep(pauseMs);
                    step.call();
                } catch (Exception error) {
                    System.err.println("A step failed: " + error);
                }
            }
        }).start();
    }
}
