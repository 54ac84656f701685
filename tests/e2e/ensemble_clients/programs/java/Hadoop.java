import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.hadoop.ha.ActiveStandbyElector;
import org.apache.hadoop.util.ZKUtil;
import org.apache.zookeeper.server.auth.DigestAuthenticationProvider;

/** The elector of HDFS and YARN, with its default timeout and a digest ACL, changes roles only when the active quits. */
public class Hadoop implements ActiveStandbyElector.ActiveStandbyElectorCallback {
    static final String CREDENTIAL = "elector:secret";

    final List<String> calls = new CopyOnWriteArrayList<>();
    final ActiveStandbyElector elector;

    public static void main(String[] args) {
        Scenario.play(args, Hadoop::run);
    }

    Hadoop(String name, String hosts) throws Exception {
        String acl = "digest:" + DigestAuthenticationProvider.generateDigest(CREDENTIAL) + ":rwcda";
        elector = new ActiveStandbyElector(
            hosts, 10_000, "/hadoop-ha/one", ZKUtil.parseACLs(acl), ZKUtil.parseAuth("digest:" + CREDENTIAL), this, 3, null);
        elector.ensureParentZNode();
        elector.joinElection(name.getBytes(StandardCharsets.UTF_8));
    }

    public void becomeActive() { calls.add("active"); }
    public void becomeStandby() { calls.add("standby"); }
    public void enterNeutralMode() { calls.add("neutral"); }
    public void notifyFatalError(String text) { calls.add("fatal: " + text); }
    public void fenceOldActive(byte[] old) { calls.add("fence"); }

    boolean is(String role) {
        return !calls.isEmpty() && calls.get(calls.size() - 1).equals(role);
    }

    static void run(String hosts, int[] ports) throws Exception {
        Hadoop first = new Hadoop("first", hosts);
        Scenario.waitFor("an active", () -> first.is("active"));
        Hadoop second = new Hadoop("second", hosts);
        Scenario.waitFor("a standby", () -> second.is("standby"));

        for (int n = 0; n < 3; n++) {
            Scenario.failOver();
            Scenario.waitFor("the same roles", () -> first.is("active") && second.is("standby"));
        }
        Scenario.expect(
            !first.calls.contains("standby") && !second.calls.contains("active"),
            "the roles have changed: " + first.calls + " and " + second.calls);

        first.elector.quitElection(true);
        Scenario.waitFor("the standby to take over", () -> second.is("active"));
        Scenario.expect(second.calls.contains("fence"), "the old active was not fenced: " + second.calls);
    }
}
