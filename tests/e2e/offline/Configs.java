// Several runs of a release's own kafka-configs in one JVM: java Configs ARGUMENTS --then ARGUMENTS --then
import java.util.*;

public class Configs {
    public static void main(String[] words) throws Exception {
        var tool = Class.forName("kafka.admin.ConfigCommand").getMethod("main", String[].class);
        List<String> arguments = new ArrayList<>();
        for (String word : words) {
            if (word.equals("--then")) {
                tool.invoke(null, (Object) arguments.toArray(String[]::new));
                arguments.clear();
            } else {
                arguments.add(word);
            }
        }
    }
}
