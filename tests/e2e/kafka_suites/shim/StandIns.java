package shim;

import com.yammer.metrics.core.*;
import java.lang.reflect.*;
import java.net.Socket;
import java.util.*;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import kafka.server.ControllerServer;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.controller.*;
import org.apache.kafka.raft.*;
import org.apache.kafka.server.authorizer.*;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/** The objects of Kafka's controller that the harnesses call. They ask Quorate over the wire. */
final class StandIns {
    static void controller(ControllerServer server, Map<String, Integer> ports, Wire wire) throws Exception {
        int id = server.config().nodeId();
        server.socketServer_$eq(fake(kafka.network.SocketServer.class, (name, args) ->
            name.equals("boundPort") ? ports.get(((ListenerName) args[0]).value().toUpperCase()) : null));
        server.controller_$eq(fake(Controller.class, (name, args) -> switch (name) {
            case "waitForReadyBrokers" -> CompletableFuture.completedFuture(null); // a broker's startup waits for it
            case "isActive" -> wire.quorum().leaderId() == id;
            case "curClaimEpoch" -> wire.quorum().leaderId() == id ? wire.quorum().leaderEpoch() : -1;
            case "findAllTopicIds" -> CompletableFuture.completedFuture(wire.topicIds());
            case "findTopicIds" -> {
                Map<String, Uuid> ids = wire.topicIds();
                yield CompletableFuture.completedFuture(((Collection<?>) args[1]).stream().collect(Collectors.toMap(n -> n, n ->
                    ids.containsKey(n) ? new ResultOrError<>(ids.get(n)) : new ResultOrError<>(new ApiError(Errors.UNKNOWN_TOPIC_OR_PARTITION)))));
            }
            case "incrementalAlterConfigs" -> CompletableFuture.completedFuture(wire.alter((Map<?, ?>) args[1], (Boolean) args[2]));
            default -> null;
        }));
        RaftLog log = fake(RaftLog.class, (name, args) -> List.of("endOffset", "highWatermark").contains(name)
            ? new LogOffsetMetadata(wire.quorum().highWatermark()) : null);
        server.sharedServer().raftManager_$eq(fake(kafka.raft.KafkaRaftManager.class, (name, args) -> name.equals("raftLog") ? log : null));
    }

    static void authorizer(ControllerServer server, Wire wire) throws Exception {
        Authorizer authorizer = fake(Authorizer.class, (name, args) -> switch (name) {
            case "acls" -> wire.acls((AclBindingFilter) args[0]);
            case "aclCount" -> wire.acls(AclBindingFilter.ANY).size();
            case "createAcls" -> {
                var data = new CreateAclsRequestData();
                for (Object acl : (List<?>) args[1]) data.creations().add(CreateAclsRequest.aclCreation((AclBinding) acl));
                CreateAclsResponse response = wire.toLeader(new CreateAclsRequest.Builder(data).build());
                yield response.results().stream().map(r -> CompletableFuture.completedFuture(r.errorCode() == 0
                    ? AclCreateResult.SUCCESS : new AclCreateResult(Errors.forCode(r.errorCode()).exception(r.errorMessage())))).toList();
            }
            case "deleteAcls" -> {
                var data = new DeleteAclsRequestData();
                for (Object filter : (List<?>) args[1]) data.filters().add(DeleteAclsRequest.deleteAclsFilter((AclBindingFilter) filter));
                DeleteAclsResponse response = wire.toLeader(new DeleteAclsRequest.Builder(data).build());
                yield response.filterResults().stream().map(r -> CompletableFuture.completedFuture(new AclDeleteResult(r.matchingAcls().stream()
                    .map(m -> new AclDeleteResult.AclBindingDeleteResult(DeleteAclsResponse.aclBinding(m))).toList()))).toList();
            }
            default -> null;
        });
        server.authorizerPlugin_$eq(scala.Option.apply(org.apache.kafka.common.internals.Plugin.wrapInstance(authorizer, null, "")));
    }

    /** The tests read this meter from their own JVM. */
    @SuppressWarnings("unchecked")
    static void uncleanElections(int metricsPort) throws Exception {
        Field all = MetricsRegistry.class.getDeclaredField("metrics");
        all.setAccessible(true);
        ((Map<Object, Object>) all.get(KafkaYammerMetrics.defaultRegistry())).put(UNCLEAN, fake(Meter.class, (name, args) ->
            name.equals("count") ? counter(metricsPort, "quorate_controller_unclean_elections_total") : ""));
    }

    static void removeMeters() {
        KafkaYammerMetrics.defaultRegistry().removeMetric(UNCLEAN);
    }

    private static final MetricName UNCLEAN = new MetricName("kafka.controller", "ControllerStats", "UncleanLeaderElectionsPerSec");

    /** A meter has the present count, but a node reuses its page for half a second. So this reads the page after the first. */
    private static long counter(int port, String name) throws Exception {
        String first = page(port);
        org.apache.kafka.test.TestUtils.waitForCondition(() -> !page(port).equals(first), "The page of metrics did not change.");
        String line = page(port).lines().filter(l -> l.startsWith(name)).findFirst().orElseThrow();
        return (long) Double.parseDouble(line.substring(line.lastIndexOf(' ')));
    }

    private static String page(int port) throws Exception {
        try (Socket socket = new Socket("127.0.0.1", port)) {
            socket.setSoTimeout(30_000);
            socket.getOutputStream().write("GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n".getBytes());
            return new String(socket.getInputStream().readAllBytes()).split("\r\n\r\n", 2)[1];
        }
    }

    private interface Answers {
        /** null: Quorate cannot be asked for this. */
        Object to(String method, Object[] args) throws Exception;
    }

    private static <T> T fake(Class<T> type, Answers answers) throws Exception {
        var factory = new javassist.util.proxy.ProxyFactory();
        if (type.isInterface()) factory.setInterfaces(new Class<?>[] {type});
        else factory.setSuperclass(type);
        factory.setFilter(Filter.ONE);
        Field field = sun.misc.Unsafe.class.getDeclaredField("theUnsafe");
        field.setAccessible(true);
        Object made = ((sun.misc.Unsafe) field.get(null)).allocateInstance(factory.createClass());
        ((javassist.util.proxy.Proxy) made).setHandler((self, method, proceed, args) -> {
            Object answer = answers.to(method.getName(), args);
            if (answer == null) throw Main.notApplicable("looks inside the controller: " + type.getSimpleName() + "." + method.getName());
            return answer;
        });
        return type.cast(made);
    }

    private enum Filter implements javassist.util.proxy.MethodFilter {
        ONE;

        public boolean isHandled(Method method) {
            return method.getDeclaringClass() != Object.class;
        }
    }
}
