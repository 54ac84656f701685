import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;
import org.apache.solr.embedded.JettyConfig;
import org.apache.solr.embedded.JettySolrRunner;

/** A SolrCloud node on each port. The first one, which is the overseer, stops when the test sends a line. */
public class SolrNodes {
    static final String SOLR_XML = "<solr><metrics enabled='false'/><solrcloud><str name='host'>127.0.0.1</str>"
        + "<int name='hostPort'>${hostPort}</int><str name='hostContext'>solr</str>"
        + "<str name='zkACLProvider'>${zkACLProvider:}</str></solrcloud></solr>";

    public static void main(String[] args) {
        Scenario.play(args, SolrNodes::run);
    }

    static void run(String hosts, int[] ports) throws Exception {
        JettySolrRunner[] nodes = new JettySolrRunner[ports.length];
        for (int n = 0; n < nodes.length; n++) {
            Path home = Files.createDirectories(Path.of("solr" + n).toAbsolutePath());
            Files.writeString(home.resolve("solr.xml"), SOLR_XML);
            Properties properties = new Properties();
            properties.setProperty("zkHost", hosts);
            nodes[n] = new JettySolrRunner(home.toString(), properties, JettyConfig.builder().setPort(ports[n]).build());
            nodes[n].start();
        }
        Scenario.ask("started");
        nodes[0].stop();
        Scenario.ask("stopped");
    }
}
