package shim;

import java.io.*;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.*;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.requests.*;

/** Requests to the active controller. Kafka's admin client would start a thread, which the tests report as a leak. */
final class Wire {
    final Set<Integer> quorumPorts = new LinkedHashSet<>();
    private volatile int leaderPort;

    Map<ConfigResource, ApiError> alter(Map<?, ?> changes, boolean validateOnly) throws Exception {
        Map<ConfigResource, Collection<AlterConfigOp>> all = new HashMap<>();
        changes.forEach((resource, keys) -> all.put((ConfigResource) resource, ((Map<?, ?>) keys).entrySet().stream().map(key -> {
            var change = (Map.Entry<?, ?>) key.getValue();
            return new AlterConfigOp(new ConfigEntry((String) key.getKey(), (String) change.getValue()), (AlterConfigOp.OpType) change.getKey());
        }).toList()));
        IncrementalAlterConfigsResponse response = toLeader(new IncrementalAlterConfigsRequest.Builder(all.keySet(), all, validateOnly).build());
        return IncrementalAlterConfigsResponse.fromResponseData(response.data());
    }

    List<AclBinding> acls(AclBindingFilter filter) throws Exception {
        DescribeAclsResponse response = toLeader(new DescribeAclsRequest.Builder(filter).build());
        return DescribeAclsResponse.aclBindings(response.acls());
    }

    Map<String, Uuid> topicIds() throws Exception {
        MetadataResponse response = toLeader(MetadataRequest.Builder.allTopics().build());
        return response.topicMetadata().stream().collect(Collectors.toMap(t -> t.topic(), t -> t.topicId()));
    }

    DescribeQuorumResponseData.PartitionData quorum() throws Exception {
        var request = new DescribeQuorumRequest.Builder(DescribeQuorumRequest.singletonRequest(new TopicPartition("__cluster_metadata", 0))).build();
        for (int round = 0; round < 600; round++, Thread.sleep(100)) {
            for (int port : quorumPorts) {
                try {
                    DescribeQuorumResponse response = send(port, request);
                    if (response.data().errorCode() != 0) continue;
                    var partition = response.data().topics().get(0).partitions().get(0);
                    if (partition.errorCode() != 0 || partition.highWatermark() < 0) continue;
                    leaderPort = port;
                    return partition;
                } catch (IOException e) {
                    // try the next one
                }
            }
        }
        throw new IllegalStateException("no active controller within a minute");
    }

    <R> R toLeader(AbstractRequest request) throws Exception {
        quorum();
        return send(leaderPort, request);
    }

    @SuppressWarnings("unchecked")
    private static <R> R send(int port, AbstractRequest request) throws IOException {
        try (Socket socket = new Socket("127.0.0.1", port)) {
            socket.setSoTimeout(30_000);
            RequestHeader header = new RequestHeader(request.apiKey(), request.version(), "shim", 1);
            ByteBuffer bytes = request.serializeWithHeader(header);
            socket.getOutputStream().write(ByteBuffer.allocate(4 + bytes.remaining()).putInt(bytes.remaining()).put(bytes).array());
            DataInputStream in = new DataInputStream(socket.getInputStream());
            byte[] answer = new byte[in.readInt()];
            in.readFully(answer);
            return (R) AbstractResponse.parseResponse(ByteBuffer.wrap(answer), header);
        }
    }
}
