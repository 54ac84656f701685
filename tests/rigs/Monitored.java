// A node of Kafka that prints "counter NAME VALUE" for each change of its metadata error counters: java Monitored FILE
// It also prints "metric failed-authentication-total VALUE", summed over its listeners.
import java.lang.management.ManagementFactory;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.management.JMException;
import javax.management.MBeanServer;
import javax.management.ObjectName;

public class Monitored {
    static final MBeanServer SERVER = ManagementFactory.getPlatformMBeanServer();
    static final Map<String, Long> PRINTED = new HashMap<>();

    public static void main(String[] arguments) throws Exception {
        Thread sampler = new Thread(Monitored::sampleForever);
        sampler.setDaemon(true);
        sampler.start();
        Class.forName("kafka.Kafka").getMethod("main", String[].class).invoke(null, (Object) arguments);
    }

    static void sampleForever() {
        while (true) {
            sample("MetadataErrorCount", "kafka.controller:type=KafkaController,name=MetadataErrorCount", "Value");
            for (String name : List.of("metadata-load-error-count", "metadata-apply-error-count")) {
                sample(name, "kafka.server:type=broker-metadata-metrics", name);
            }
            sumOverListeners("failed-authentication-total");
            try {
                Thread.sleep(250);
            } catch (InterruptedException interrupted) {
                return;
            }
        }
    }

    static void sumOverListeners(String name) {
        try {
            Long sum = 0L;
            var processors = new ObjectName("kafka.server:type=socket-server-metrics,listener=*,networkProcessor=*");
            for (ObjectName bean : SERVER.queryNames(processors, null)) {
                sum += ((Number) SERVER.getAttribute(bean, name)).longValue();
            }
            if (!sum.equals(PRINTED.put(name, sum))) System.out.println("metric " + name + " " + sum);
        } catch (JMException missing) {
            // A listener is starting or stopping.
        }
    }

    static void sample(String name, String bean, String attribute) {
        try {
            Long value = ((Number) SERVER.getAttribute(new ObjectName(bean), attribute)).longValue();
            if (!value.equals(PRINTED.put(name, value))) System.out.println("counter " + name + " " + value);
        } catch (JMException missing) {
            // The node is starting or stopping, or has another role.
        }
    }
}
