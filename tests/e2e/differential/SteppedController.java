import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.Field;
import java.util.Arrays;
import java.util.Map;
import java.util.function.Supplier;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import kafka.server.SharedServer;
import kafka.tools.StorageTool;
import org.apache.kafka.common.errors.PolicyViolationException;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.policy.AlterConfigPolicy;
import org.apache.kafka.server.policy.CreateTopicPolicy;

/**
 * Runs Kafka's unchanged controller on a monotonic clock that can jump.
 *
 * Each line on stdin is a command, with tabs between its words, and is answered by "done". A failure ends the JVM.
 */
public final class SteppedController {
    private static volatile long jumpedNs;
    private static KafkaRaftServer server;

    public static void main(String[] arguments) {
        PrintStream answers = System.out;
        System.setOut(System.err);
        // Kafka looks for the policy there.
        Thread.currentThread().setContextClassLoader(SteppedController.class.getClassLoader());
        try (BufferedReader commands = new BufferedReader(new InputStreamReader(System.in))) {
            for (String line = commands.readLine(); line != null; line = commands.readLine()) {
                run(line.split("\t"));
                answers.println("done");
            }
        } catch (Throwable error) {
            error.printStackTrace();
        }
        System.exit(0);
    }

    private static void run(String[] words) throws Exception {
        switch (words[0]) {
            case "format" -> StorageTool.execute(words, System.err);
            case "start" -> {
                server = new KafkaRaftServer(KafkaConfig.fromProps(Utils.loadProps(words[1]), false), new JumpingTime());
                server.startup();
            }
            case "publish" -> awaitPublication(Long.parseLong(words[1]));
            case "stop" -> server.shutdown();
            case "jump" -> jumpedNs += Long.parseLong(words[1]) * 1_000_000;
            default -> throw new IllegalArgumentException(Arrays.toString(words));
        }
    }

    private static void awaitPublication(long offset) throws Exception {
        Field shared = KafkaRaftServer.class.getDeclaredField("sharedServer");
        shared.setAccessible(true);
        while (((SharedServer) shared.get(server)).loader().lastAppliedOffset() < offset) {
            Thread.sleep(1);
        }
    }

    private static final class JumpingTime implements Time {
        public long nanoseconds() {
            return SYSTEM.nanoseconds() + jumpedNs;
        }

        public long milliseconds() {
            return SYSTEM.milliseconds();
        }

        public void sleep(long ms) {
            SYSTEM.sleep(ms);
        }

        public void waitObject(Object object, Supplier<Boolean> condition, long deadlineMs) throws InterruptedException {
            SYSTEM.waitObject(object, condition, deadlineMs);
        }
    }

    /** The same rule as that of `Policy` in controllers.py. */
    public static final class Policy implements CreateTopicPolicy, AlterConfigPolicy {
        public void validate(CreateTopicPolicy.RequestMetadata request) {
            check(request.topic());
        }

        public void validate(AlterConfigPolicy.RequestMetadata request) {
            check(request.configs().get("retention.ms"));
        }

        private static void check(String text) {
            if ("13".equals(text)) {
                throw new PolicyViolationException("13 is forbidden");
            }
        }

        public void configure(Map<String, ?> configs) {}

        public void close() {}
    }
}
