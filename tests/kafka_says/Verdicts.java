import java.io.*;
import java.lang.reflect.*;
import java.net.InetAddress;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.regex.Pattern;
import kafka.server.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.requests.ApiError;
import org.apache.kafka.common.utils.internals.LogContext;
import org.apache.kafka.controller.ClientQuotaControlManager;
import org.apache.kafka.coordinator.group.GroupConfig;
import org.apache.kafka.storage.internals.log.LogConfig;
import org.apache.kafka.timeline.SnapshotRegistry;

/**
 * Passes values to Kafka's validators, and then to what a broker parses them with. It opens no socket.
 *
 * A line of input has kind, resource, and pairs of key and value, each in Base64. A line of output is "ok" or the error.
 */
public class Verdicts {
    static final Map<String, String> FILE = Map.of(
        "process.roles", "broker", "node.id", "1", "listeners", "PLAINTEXT://127.0.0.1:9092",
        "controller.listener.names", "CONTROLLER", "controller.quorum.voters", "2@127.0.0.1:9093",
        "remote.log.storage.system.enable", "true");
    static final KafkaConfig NODE = new KafkaConfig(FILE, false);

    public static void main(String[] arguments) throws Exception {
        var out = new PrintWriter(System.out);
        System.setOut(System.err);
        NODE.dynamicConfig().initialize(scala.Option.empty());
        var in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null; ) {
            var words = Arrays.stream(line.split(" ", -1))
                .map(word -> new String(Base64.getDecoder().decode(word), StandardCharsets.UTF_8)).toList();
            var values = new HashMap<String, String>();
            for (int at = 2; at < words.size(); at += 2) values.put(words.get(at), words.get(at + 1));
            try {
                judge(words.get(0), words.get(1), values);
                out.println("ok");
            } catch (RuntimeException | IOException error) {
                out.println((error + " " + Objects.toString(error.getCause(), "")).replaceAll("[^ -~]", "?"));
            }
        }
        out.flush();
    }

    static void judge(String kind, String name, Map<String, String> values) throws Exception {
        if (kind.equals("PATTERN")) {
            Pattern.compile(name);
        } else if (kind.equals("QUOTA")) {
            quota(name, values);
        } else {
            var resource = new ConfigResource(ConfigResource.Type.valueOf(kind), name);
            new ControllerConfigurationValidator(NODE).validate(resource, values, Map.of());
            var properties = new Properties();
            properties.putAll(values);
            switch (kind) {
                case "TOPIC" -> topic(properties);
                case "BROKER" -> broker(name, properties);
                case "GROUP" -> new GroupConfig(properties).shareAutoOffsetReset();
                default -> { } // the validator of client metrics is the broker's parser
            }
        }
    }

    static void topic(Properties values) {
        LogConfig.fromProps(NODE.extractLogConfigMap(), values);
        for (String key : values.stringPropertyNames()) {
            if (!key.endsWith("throttled.replicas")) continue;
            // A broker parses only its own partitions.
            for (int broker : new int[] {0, 1, Integer.MAX_VALUE}) {
                new TopicConfigHandler(null, NODE, null).parseThrottledPartitions(values, broker, key);
            }
        }
    }

    static void broker(String name, Properties values) {
        NODE.dynamicConfig().validate(values, !name.isEmpty());
        var all = new HashMap<Object, Object>(FILE);
        all.putAll(values);
        new LogConfig(new KafkaConfig(all, false).extractLogConfigMap());
    }

    /** The entity has a line for each part: "type=name", or "type" for the default. */
    static void quota(String parts, Map<String, String> values) throws Exception {
        var entity = new HashMap<String, String>();
        for (String part : parts.split("\n")) {
            String[] pair = part.split("=", 2);
            entity.put(pair[0], pair.length == 2 ? pair[1] : null);
        }
        var changes = values.entrySet().stream()
            .map(one -> new ClientQuotaAlteration.Op(one.getKey(), Double.valueOf(one.getValue()))).toList();
        var type = ClientQuotaControlManager.class;
        var manager = opened(type.getDeclaredConstructor(LogContext.class, SnapshotRegistry.class))
            .newInstance(new LogContext(), new SnapshotRegistry(new LogContext()));
        Object result = opened(type.getDeclaredMethod("alterClientQuotas", Collection.class))
            .invoke(manager, List.of(new ClientQuotaAlteration(new ClientQuotaEntity(entity), changes)));
        var errors = (Map<?, ?>) opened(result.getClass().getDeclaredMethod("response")).invoke(result);
        var error = (ApiError) errors.values().iterator().next();
        if (error.isFailure()) throw error.exception();
        InetAddress.getByName(entity.get("ip"));
    }

    static <T extends AccessibleObject> T opened(T member) {
        member.setAccessible(true);
        return member;
    }
}
