import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.*;
import org.apache.hadoop.hbase.master.HMaster;
import org.apache.hadoop.hbase.regionserver.HRegionServer;
import org.apache.hadoop.hbase.util.Bytes;
import org.apache.hadoop.hbase.zookeeper.ZKDump;

/** Two masters and a region server keep their roles while rows are written. Then the backup master takes over. */
public class HBase {
    static final TableName TABLE = TableName.valueOf("rows");
    static final byte[] FAMILY = Bytes.toBytes("f");

    public static void main(String[] args) {
        Scenario.play(args, HBase::run);
    }

    static Configuration configuration(String hosts, int port) {
        Configuration config = HBaseConfiguration.create();
        config.set("hbase.zookeeper.quorum", hosts);
        config.set("hbase.rootdir", Path.of("hbase").toUri().toString());
        config.set("hbase.wal.provider", "filesystem");
        config.setBoolean("hbase.cluster.distributed", true);
        config.setBoolean("hbase.unsafe.stream.capability.enforce", false);
        config.setInt("hbase.regionserver.handler.count", 4);
        for (String role : List.of("master", "regionserver")) {
            config.setInt("hbase." + role + ".port", port);
            config.setInt("hbase." + role + ".info.port", -1);
            config.set("hbase." + role + ".ipc.address", "localhost");
        }
        config.set("hbase.master.hostname", "localhost");
        config.set("hbase.unsafe.regionserver.hostname", "localhost");
        return config;
    }

    static void run(String hosts, int[] ports) throws Exception {
        HMaster first = new HMaster(configuration(hosts, ports[0]));
        first.start();
        HRegionServer server = new HRegionServer(configuration(hosts, ports[1]));
        server.start();
        Scenario.waitFor("a master", first::isInitialized);
        HMaster second = new HMaster(configuration(hosts, ports[2]));
        second.start();
        Connection connection = ConnectionFactory.createConnection(configuration(hosts, ports[0]));
        connection.getAdmin().createTable(
            TableDescriptorBuilder.newBuilder(TABLE).setColumnFamily(ColumnFamilyDescriptorBuilder.of(FAMILY)).build());
        Table table = connection.getTable(TABLE);
        AtomicInteger rows = new AtomicInteger();
        Scenario.repeat(200, () -> {
            table.put(new Put(Bytes.toBytes(rows.get())).addColumn(FAMILY, FAMILY, FAMILY));
            return rows.incrementAndGet();
        });

        for (int n = 0; n < 3; n++) {
            Scenario.failOver();
            int before = rows.get();
            Scenario.waitFor("more rows", () -> rows.get() > before + 5);
        }
        Scenario.expect(!first.isStopped() && !second.isStopped() && !server.isStopped(), "a server has stopped");
        Scenario.expect(!second.isActiveMaster(), "the backup master is active");

        first.stopMaster();
        Scenario.waitFor("the backup master", second::isInitialized);
        connection.getAdmin().disableTable(TABLE);
        connection.getAdmin().enableTable(TABLE);
        int written = rows.get(), found = 0;
        for (Result row : connection.getTable(TABLE).getScanner(new Scan())) found++;
        Scenario.expect(found >= written, found + " of " + written + " rows are left");
        String dump = ZKDump.dump(second.getZooKeeper());
        Scenario.expect(dump.contains("Mode: leader") && !dump.contains("ERROR"), "zk_dump printed " + dump);
    }
}
