import java.io.*;
import java.nio.charset.StandardCharsets;
import java.util.*;
import kafka.server.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.storage.internals.log.LogConfig;
import scala.Option;

/** Verdicts.java for the classes of Kafka 3.9, and only for topics and the brokers' defaults. */
public class Verdicts39 {
    static final Map<String, String> FILE = Map.of(
        "process.roles", "broker", "node.id", "1", "listeners", "PLAINTEXT://127.0.0.1:9092",
        "controller.listener.names", "CONTROLLER", "controller.quorum.voters", "2@127.0.0.1:9093",
        "remote.log.storage.system.enable", "true");
    static final KafkaConfig NODE = new KafkaConfig(FILE, false);

    public static void main(String[] arguments) throws Exception {
        var out = new PrintWriter(System.out);
        System.setOut(System.err);
        NODE.dynamicConfig().initialize(Option.empty(), Option.empty());
        var in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null; ) {
            var words = Arrays.stream(line.split(" ", -1))
                .map(word -> new String(Base64.getDecoder().decode(word), StandardCharsets.UTF_8)).toList();
            var values = new HashMap<String, String>();
            for (int at = 2; at < words.size(); at += 2) values.put(words.get(at), words.get(at + 1));
            try {
                judge(new ConfigResource(ConfigResource.Type.valueOf(words.get(0)), words.get(1)), values);
                out.println("ok");
            } catch (RuntimeException error) {
                out.println(error.toString().replaceAll("[^ -~]", "?"));
            }
        }
        out.flush();
    }

    static void judge(ConfigResource resource, Map<String, String> values) {
        new ControllerConfigurationValidator(NODE).validate(resource, values, Map.of());
        var properties = new Properties();
        properties.putAll(values);
        if (resource.type() == ConfigResource.Type.BROKER) {
            NODE.dynamicConfig().validate(properties, false);
            var all = new HashMap<Object, Object>(FILE);
            all.putAll(values);
            new LogConfig(new KafkaConfig(all, false).extractLogConfigMap());
            return;
        }
        LogConfig.fromProps(NODE.extractLogConfigMap(), properties);
        for (String key : values.keySet()) {
            if (!key.endsWith("throttled.replicas")) continue;
            new TopicConfigHandler(null, NODE, null, Option.empty()).parseThrottledPartitions(properties, 1, key);
        }
    }
}
