import java.nio.file.Path;
import java.util.List;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.JobStatus;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.runtime.checkpoint.CheckpointStatsSnapshot;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;

/** A job keeps its checkpoints in ZooKeeper. A second cluster resumes it from the latest one. */
public class Flink {
    static MiniCluster cluster;
    static JobID job;
    static long latestCheckpoint;

    public static class Slow implements MapFunction<Long, Long> {
        public Long map(Long value) throws Exception {
            Thread.sleep(50);
            return value;
        }
    }

    public static void main(String[] args) {
        Scenario.play(args, Flink::run);
    }

    static Configuration configuration(String hosts) {
        Configuration config = new Configuration();
        config.setString("high-availability.type", "zookeeper");
        config.setString("high-availability.zookeeper.quorum", hosts);
        config.setString("high-availability.storageDir", Path.of("ha").toUri().toString());
        config.setString("execution.checkpointing.dir", Path.of("checkpoints").toUri().toString());
        config.setString("execution.checkpointing.interval", "1s");
        config.setString("rest.bind-port", "0");
        for (String key : List.of("rest.address", "rest.bind-address", "jobmanager.bind-host", "jobmanager.rpc.address",
                "taskmanager.host", "taskmanager.bind-host"))
            config.setString(key, "127.0.0.1");
        return config;
    }

    static void startCluster(Configuration config) throws Exception {
        cluster = new MiniCluster(
            new MiniClusterConfiguration.Builder().setConfiguration(config).setCommonBindAddress("127.0.0.1").build());
        cluster.start();
    }

    static CheckpointStatsSnapshot checkpoints() throws Exception {
        return cluster.getArchivedExecutionGraph(job).get().getCheckpointStatsSnapshot();
    }

    static void waitForMoreCheckpoints() throws Exception {
        long[] first = {-1};
        Scenario.waitFor("checkpoints after " + latestCheckpoint, () -> {
            latestCheckpoint = checkpoints().getHistory().getLatestCompletedCheckpoint().getCheckpointId();
            if (first[0] < 0) first[0] = latestCheckpoint;
            return latestCheckpoint >= first[0] + 3 && cluster.getJobStatus(job).get() == JobStatus.RUNNING;
        });
    }

    static void run(String hosts, int[] ports) throws Exception {
        Configuration config = configuration(hosts);
        startCluster(config);
        StreamExecutionEnvironment environment = new StreamExecutionEnvironment(config);
        environment.setParallelism(1).fromSequence(0, Long.MAX_VALUE - 1).map(new Slow()).sinkTo(new DiscardingSink<>());
        job = cluster.submitJob(environment.getStreamGraph().getJobGraph()).get().getJobID();

        for (int n = 0; n < 3; n++) {
            waitForMoreCheckpoints();
            Scenario.failOver();
        }
        waitForMoreCheckpoints();

        long completed = latestCheckpoint;
        cluster.closeAsyncWithoutCleaningHighAvailabilityData().get();
        startCluster(config);
        waitForMoreCheckpoints();
        long restored = checkpoints().getLatestRestoredCheckpoint().getCheckpointId();
        Scenario.expect(restored >= completed, "checkpoint " + restored + " was restored, not " + completed);
    }
}
