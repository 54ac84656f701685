import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.internals.PluginMetricsImpl;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.metadata.authorizer.StandardAcl;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.AuthorizationResult;

/** Prints the decision of Kafka's StandardAuthorizer for each line of JSON on stdin. */
public class Authorize {
    record Context(KafkaPrincipal principal, InetAddress clientAddress) implements AuthorizableRequestContext {
        public String listenerName() { return "CLIENTS"; }
        public SecurityProtocol securityProtocol() { return SecurityProtocol.PLAINTEXT; }
        public int requestType() { return 0; }
        public int requestVersion() { return 0; }
        public String clientId() { return ""; }
        public int correlationId() { return 0; }
    }

    public static void main(String[] args) throws Exception {
        var mapper = new ObjectMapper();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            System.out.println(decide(mapper.readTree(line)));
        }
    }

    static Object decide(JsonNode question) throws Exception {
        try (var authorizer = new StandardAuthorizer(); var metrics = new Metrics()) {
            authorizer.configure(Map.of(
                "super.users", question.get("super_users").asText(),
                "allow.everyone.if.no.acl.found", question.get("allow_everyone").asText()));
            authorizer.withPluginMetrics(new PluginMetricsImpl(metrics, new LinkedHashMap<>()));
            for (JsonNode acl : question.get("acls")) {
                authorizer.addAcl(Uuid.randomUuid(), new StandardAcl(
                    ResourceType.fromCode(code(acl, "resource_type")), acl.get("resource_name").asText(),
                    PatternType.fromCode(code(acl, "pattern_type")), acl.get("principal").asText(),
                    acl.get("host").asText(), AclOperation.fromCode(code(acl, "operation")),
                    AclPermissionType.fromCode(code(acl, "permission_type"))));
            }
            authorizer.completeInitialLoad();
            var principal = question.get("principal").asText().split(":", 2);
            var context = new Context(
                new KafkaPrincipal(principal[0], principal[1]),
                InetAddress.ofLiteral(question.get("host").asText()));
            var resource = new ResourcePattern(
                ResourceType.fromCode(code(question, "resource")), question.get("name").asText(), PatternType.LITERAL);
            var action = new Action(AclOperation.fromCode(code(question, "operation")), resource, 1, false, false);
            var result = authorizer.authorize(context, List.of(action)).getFirst();
            // As KafkaApis does for InitProducerId.
            if (action.operation() == AclOperation.IDEMPOTENT_WRITE && result == AuthorizationResult.DENIED) {
                return authorizer.authorizeByResourceType(context, AclOperation.WRITE, ResourceType.TOPIC);
            }
            return result;
        }
    }

    static byte code(JsonNode node, String field) {
        return (byte) node.get(field).asInt();
    }
}
