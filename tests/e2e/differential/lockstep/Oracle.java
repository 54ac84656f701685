package org.apache.kafka.controller;

import java.io.*;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import kafka.server.KafkaRaftServer;
import org.apache.kafka.clients.admin.AlterConfigOp.OpType;
import org.apache.kafka.clients.admin.FeatureUpdate.UpgradeType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.ApiException;
import org.apache.kafka.common.errors.StaleBrokerEpochException;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.metadata.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.utils.internals.LogContext;
import org.apache.kafka.metadata.*;
import org.apache.kafka.server.common.ApiMessageAndVersion;
import org.apache.kafka.timeline.SnapshotRegistry;

/**
 * Kafka's control managers without a quorum. A question gives a response and records, but only the records that the
 * caller replays take effect. So the managers can decide on a log that another controller wrote.
 *
 * A frame has its size, a command, an offset and a body. Only questions get a frame in return: an error code, the
 * sized response or exception, and the sized records. oracle.py is the other end.
 */
public final class Oracle {
    enum Command { RESET, REPLAY, ACTIVATE, FORGET_SESSION, REQUEST, EXPIRE, BALANCE, ELECT_UNCLEANLY }

    static final int NODE_ID = 3000, NOBODY = -1;
    /** No session ends by itself. */
    static final long SESSION_NS = Duration.ofDays(30).toNanos();
    static final MetadataRecordSerde SERDE = MetadataRecordSerde.INSTANCE;
    static final KafkaConfigSchema SCHEMA = KafkaRaftServer.configSchema();
    static final byte[] NO_RESPONSE = {};

    final FeatureControlManager features;
    final ClusterControlManager cluster;
    final ConfigurationControlManager configs;
    ReplicationControlManager replication;

    List<ApiMessageAndVersion> records;
    short errorCode;
    /** The sender of the last question, if that was a heartbeat. */
    int sender = NOBODY;
    BrokerHeartbeatReply reply;

    public static void main(String[] arguments) throws IOException {
        var in = new DataInputStream(new BufferedInputStream(System.in));
        var out = new DataOutputStream(new BufferedOutputStream(new FileOutputStream(FileDescriptor.out)));
        System.setOut(System.err);
        Oracle oracle = null;
        for (byte[] size; (size = in.readNBytes(4)).length == 4; ) {
            ByteBuffer frame = ByteBuffer.wrap(in.readNBytes(ByteBuffer.wrap(size).getInt()));
            Command command = Command.values()[frame.get()];
            long offset = frame.getLong();
            switch (command) {
                case RESET -> oracle = new Oracle(StandardCharsets.UTF_8.decode(frame).toString());
                case REPLAY -> oracle.replayAll(frame, offset);
                case ACTIVATE -> oracle.cluster.activate();
                case FORGET_SESSION -> {
                    oracle.ageSession(frame.getInt());
                    oracle.cluster.heartbeatManager().tracker().maybeRemoveExpired();
                }
                default -> oracle.answer(command, frame, offset, out);
            }
        }
    }

    /** The properties are the static configuration and the cluster id. */
    Oracle(String properties) throws IOException {
        var parsed = new Properties();
        parsed.load(new StringReader(properties));
        Map<String, Object> settings = new HashMap<>();
        parsed.forEach((key, value) -> settings.put((String) key, value));
        var registry = new SnapshotRegistry(new LogContext());
        var supported = QuorumFeatures.defaultSupportedFeatureMap(false);
        features = new FeatureControlManager.Builder()
            .setSnapshotRegistry(registry)
            .setQuorumFeatures(new QuorumFeatures(NODE_ID, supported, List.of(NODE_ID)))
            .build();
        cluster = new ClusterControlManager.Builder()
            .setClusterId(parsed.getProperty("cluster.id"))
            .setSnapshotRegistry(registry)
            .setSessionTimeoutNs(SESSION_NS)
            .setFeatureControlManager(features)
            .setBrokerShutdownHandler((id, isClean, into) -> replication.handleBrokerShutdown(id, isClean, into))
            .build();
        configs = new ConfigurationControlManager.Builder()
            .setSnapshotRegistry(registry)
            .setKafkaConfigSchema(SCHEMA)
            .setStaticConfig(settings)
            .setNodeId(NODE_ID)
            .setFeatureControl(features)
            .build();
        replication = new ReplicationControlManager.Builder()
            .setSnapshotRegistry(registry)
            .setConfigurationControl(configs)
            .setClusterControl(cluster)
            .setFeatureControl(features)
            .build();
    }

    // ---- the log

    void replayAll(ByteBuffer frame, long offset) {
        while (frame.hasRemaining()) {
            int size = frame.getInt();
            replay(SERDE.read(new ByteBufferAccessor(frame.slice().limit(size)), size).message(), offset++);
            frame.position(frame.position() + size);
        }
        if (sender != NOBODY) finishHeartbeat(offset - 1);
        sender = NOBODY;
    }

    void replay(ApiMessage message, long offset) {
        if (message instanceof PartitionChangeRecord record) replication.replay(record);
        else if (message instanceof BrokerRegistrationChangeRecord record) cluster.replay(record);
        else if (message instanceof RegisterBrokerRecord record) cluster.replay(record, offset);
        else if (message instanceof UnregisterBrokerRecord record) cluster.replay(record);
        else if (message instanceof TopicRecord record) replication.replay(record);
        else if (message instanceof PartitionRecord record) replication.replay(record);
        else if (message instanceof RemoveTopicRecord record) replication.replay(record);
        else if (message instanceof ClearElrRecord record) replication.replay(record);
        else if (message instanceof ConfigRecord record) configs.replay(record);
        else if (message instanceof FeatureLevelRecord record) features.replay(record);
        else if (!(message instanceof NoOpRecord)) throw new IllegalArgumentException("Unexpected " + message);
    }

    /** Does what QuorumController does after the records. The heartbeat manager has assumed that they are Kafka's. */
    void finishHeartbeat(long lastOffset) {
        boolean isFenced = cluster.registration(sender).fenced();
        if (isFenced != reply.isFenced()) {
            cluster.heartbeatManager().register(sender, isFenced);
        } else if (reply.inControlledShutdown()) {
            cluster.heartbeatManager().maybeUpdateControlledShutdownOffset(sender, lastOffset);
        }
    }

    void ageSession(int brokerId) {
        var session = new BrokerIdAndEpoch(brokerId, cluster.registration(brokerId).epoch());
        cluster.heartbeatManager().tracker().updateContactTime(session, System.nanoTime() - 2 * SESSION_NS);
    }

    // ---- questions

    void answer(Command question, ByteBuffer frame, long offset, DataOutputStream out) throws IOException {
        records = List.of();
        errorCode = 0;
        byte[] response = NO_RESPONSE;
        try {
            response = decide(question, frame, offset);
        } catch (ApiException rejection) {
            errorCode = Errors.forException(rejection).code();
        } catch (RuntimeException bug) {
            errorCode = Errors.UNKNOWN_SERVER_ERROR.code();
            response = bug.toString().getBytes(StandardCharsets.UTF_8);
        }
        var answer = new ByteArrayOutputStream();
        var data = new DataOutputStream(answer);
        data.writeShort(errorCode);
        data.writeInt(response.length);
        data.write(response);
        for (var record : records) {
            var cache = new ObjectSerializationCache();
            var buffer = ByteBuffer.allocate(SERDE.recordSize(record, cache));
            SERDE.write(record, cache, new ByteBufferAccessor(buffer));
            data.writeInt(buffer.capacity());
            data.write(buffer.array());
        }
        out.writeInt(answer.size());
        answer.writeTo(out);
        out.flush();
    }

    byte[] decide(Command question, ByteBuffer frame, long offset) {
        switch (question) {
            case EXPIRE -> {
                ageSession(frame.getInt());
                take(replication.maybeFenceOneStaleBroker());
            }
            case BALANCE -> take(replication.maybeBalancePartitionLeaders());
            case ELECT_UNCLEANLY -> take(replication.maybeElectUncleanLeaders());
            default -> {
                RequestHeader header = RequestHeader.parse(frame);
                short version = header.apiVersion();
                var request = AbstractRequest.parseRequest(header.apiKey(), version, new ByteBufferAccessor(frame));
                ApiMessage response = handle(header, request.request.data(), offset);
                if (response != null) {
                    return MessageUtil.byteBufferToArray(MessageUtil.toByteBufferAccessor(response, version).buffer());
                }
            }
        }
        return NO_RESPONSE;
    }

    <T> T take(ControllerResult<T> result) {
        records = result.records();
        return result.response();
    }

    /** Returns null where the managers do not build the response. Such a request has one item, and gets its error. */
    ApiMessage handle(RequestHeader header, ApiMessage message, long offset) {
        var context = new ControllerRequestContext(header.data(), KafkaPrincipal.ANONYMOUS, OptionalLong.empty());
        if (message instanceof BrokerHeartbeatRequestData request) {
            return heartbeat(request);
        } else if (message instanceof AlterPartitionRequestData request) {
            return take(replication.alterPartition(context, request));
        } else if (message instanceof AlterPartitionReassignmentsRequestData request) {
            return take(replication.alterPartitionReassignments(request));
        } else if (message instanceof ElectLeadersRequestData request) {
            return take(replication.electLeaders(request));
        } else if (message instanceof AssignReplicasToDirsRequestData request) {
            return take(replication.handleAssignReplicasToDirs(request));
        } else if (message instanceof BrokerRegistrationRequestData request) {
            take(cluster.registerBroker(request, offset, features.finalizedFeatures(Long.MAX_VALUE), true));
        } else if (message instanceof UnregisterBrokerRequestData request) {
            take(replication.unregisterBroker(request.brokerId()));
        } else if (message instanceof CreateTopicsRequestData request) {
            var response = take(replication.createTopics(context, request, Set.of(), true));
            errorCode = response.topics().iterator().next().errorCode();
        } else if (message instanceof DeleteTopicsRequestData request) {
            var id = request.topics().get(0).topicId();
            errorCode = take(replication.deleteTopics(context, List.of(id))).get(id).error().code();
        } else if (message instanceof UpdateFeaturesRequestData request) {
            errorCode = updateFeature(request.featureUpdates().iterator().next()).error().code();
        } else {
            var request = (IncrementalAlterConfigsRequestData) message;
            errorCode = alterConfig(request.resources().iterator().next()).error().code();
        }
        return null;
    }

    ApiMessage heartbeat(BrokerHeartbeatRequestData request) {
        cluster.trackBrokerHeartbeat(request.brokerId(), request.brokerEpoch());
        long registeredAt = cluster.registerBrokerRecordOffset(request.brokerId())
            .orElseThrow(() -> new StaleBrokerEpochException("not registered"));
        reply = take(replication.processBrokerHeartbeat(request, registeredAt));
        sender = request.brokerId();
        return new BrokerHeartbeatResponseData()
            .setIsCaughtUp(reply.isCaughtUp())
            .setIsFenced(reply.isFenced())
            .setShouldShutDown(reply.shouldShutDown());
    }

    ApiError updateFeature(UpdateFeaturesRequestData.FeatureUpdateKey update) {
        var levels = Map.of(update.feature(), update.maxVersionLevel());
        var types = Map.of(update.feature(), UpgradeType.fromCode(update.upgradeType()));
        return take(configs.updateFeatures(levels, types, false, 1));
    }

    ApiError alterConfig(IncrementalAlterConfigsRequestData.AlterConfigsResource altered) {
        var resource = new ConfigResource(ConfigResource.Type.forId(altered.resourceType()), altered.resourceName());
        Map<String, Map.Entry<OpType, String>> changes = new HashMap<>();
        for (var change : altered.configs()) {
            var operation = OpType.forId(change.configOperation());
            changes.put(change.name(), new AbstractMap.SimpleEntry<>(operation, change.value()));
        }
        return take(configs.incrementalAlterConfigs(Map.of(resource, changes), false, true)).get(resource);
    }
}
