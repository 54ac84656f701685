import java.util.*;
import org.apache.helix.*;
import org.apache.helix.examples.MasterSlaveStateModelFactory;
import org.apache.helix.manager.zk.ZKHelixAdmin;
import org.apache.helix.model.*;

/** Two controllers place 12 partitions on three participants. They move only when a participant leaves. */
public class Helix {
    static final String CLUSTER = "shop", RESOURCE = "orders", MODEL = "MasterSlave";
    static HelixAdmin admin;

    public static void main(String[] args) {
        Scenario.play(args, Helix::run);
    }

    /** By partition. */
    static Map<String, String> masters() {
        Map<String, String> found = new TreeMap<>();
        ExternalView view = admin.getResourceExternalView(CLUSTER, RESOURCE);
        for (String partition : view.getPartitionSet())
            view.getStateMap(partition).forEach((node, state) -> {
                if (state.equals("MASTER")) found.put(partition, node);
            });
        return found;
    }

    static HelixManager startParticipant(String name, String hosts) throws Exception {
        admin.addInstance(CLUSTER, InstanceConfig.toInstanceConfig(name));
        HelixManager node = HelixManagerFactory.getZKHelixManager(CLUSTER, name, InstanceType.PARTICIPANT, hosts);
        node.getStateMachineEngine().registerStateModelFactory(MODEL, new MasterSlaveStateModelFactory(name, 1));
        node.connect();
        return node;
    }

    static HelixManager startController(String name, String hosts) throws Exception {
        HelixManager controller = HelixManagerFactory.getZKHelixManager(CLUSTER, name, InstanceType.CONTROLLER, hosts);
        controller.connect();
        return controller;
    }

    static void run(String hosts, int[] ports) throws Exception {
        admin = new ZKHelixAdmin(hosts);
        admin.addCluster(CLUSTER);
        admin.addStateModelDef(CLUSTER, MODEL, MasterSlaveSMD.build());
        List<HelixManager> nodes = new ArrayList<>();
        for (int port : ports) nodes.add(startParticipant("localhost_" + port, hosts));
        admin.addResource(CLUSTER, RESOURCE, 12, MODEL, "FULL_AUTO");
        admin.rebalance(CLUSTER, RESOURCE, 2);
        HelixManager leading = startController("first", hosts);
        startController("second", hosts);
        Scenario.waitFor("four masters on each participant", () -> {
            Collection<String> all = masters().values();
            return nodes.stream().allMatch(node -> Collections.frequency(all, node.getInstanceName()) == 4);
        });
        Map<String, String> before = masters();
        HelixManager leaving = nodes.get(0);
        String session = leaving.getSessionId();

        for (int n = 0; n < 2; n++) Scenario.failOver();
        Scenario.expect(before.equals(masters()), "partitions have moved");
        Scenario.expect(session.equals(leaving.getSessionId()), "a participant has a new session");

        leading.disconnect();
        leaving.disconnect();
        Scenario.failOver();
        Scenario.waitFor("new masters", () -> {
            Map<String, String> now = masters();
            return now.size() == 12 && !now.containsValue(leaving.getInstanceName());
        });
    }
}
