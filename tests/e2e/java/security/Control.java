import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult;
import javax.net.ssl.SSLEngineResult.HandshakeStatus;
import javax.net.ssl.SSLPeerUnverifiedException;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.internals.BrokerSecurityConfigs;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.network.ConnectionMode;
import org.apache.kafka.common.security.JaasContext;
import org.apache.kafka.common.security.auth.SslAuthenticationContext;
import org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder;
import org.apache.kafka.common.security.ssl.SslFactory;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;
import org.apache.zookeeper.common.ClientX509Util;
import org.apache.zookeeper.common.QuorumX509Util;
import org.apache.zookeeper.common.X509Util;
import org.apache.zookeeper.common.ZKConfig;

/**
 * Kafka's and ZooKeeper's own security classes, driven by lines on stdin. Every word is UTF-8 in hexadecimal.
 *
 * A response begins with "ok", or with "error" and the exception. A handshake's bytes travel in "feed".
 */
public final class Control {
    private static final HexFormat HEX = HexFormat.of();
    private static final int BUFFER_BYTES = 1 << 16;

    private interface Engines {
        SSLEngine open(String host) throws Exception;
    }

    private static Engines engines;
    private static SSLEngine engine;
    private static SslPrincipalMapper mapper;

    public static void main(String[] arguments) throws Exception {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            List<String> words = Arrays.stream(line.split(" ", -1))
                .map(word -> new String(HEX.parseHex(word), StandardCharsets.UTF_8))
                .toList();
            List<String> response = new ArrayList<>(List.of("ok"));
            try {
                response.addAll(result(words.get(0), words.subList(1, words.size())));
            } catch (Exception error) {
                response = List.of("error", error + " " + error.getCause());
            }
            System.out.println(response.stream()
                .map(word -> HEX.formatHex(word.getBytes(StandardCharsets.UTF_8)))
                .collect(Collectors.joining(" ")));
        }
    }

    private static List<String> result(String command, List<String> words) throws Exception {
        switch (command) {
            case "version":
                return List.of(String.valueOf(Runtime.version().feature()));
            case "subject":
                X509Certificate certificate = (X509Certificate) CertificateFactory.getInstance("X.509")
                    .generateCertificate(new ByteArrayInputStream(words.get(0).getBytes(StandardCharsets.US_ASCII)));
                return List.of(certificate.getSubjectX500Principal().getName());
            case "rules":
                return List.of(SslPrincipalMapper.fromRules(words.get(0)).getName(words.get(1)));
            case "jaas":
                return options(words.get(0));
            case "open":
                engine = engines.open(words.get(0));
                engine.beginHandshake();
                return List.of();
            case "feed":
                return feed(ByteBuffer.wrap(HEX.parseHex(words.get(0))));
            case "principal":
                return List.of(principal());
            default:
                configure(command, words);
                return List.of();
        }
    }

    private static void configure(String role, List<String> words) throws Exception {
        Map<String, String> given = new HashMap<>();
        for (int at = 0; at < words.size(); at += 2) {
            given.put(words.get(at), words.get(at + 1));
        }
        mapper = SslPrincipalMapper.fromRules("DEFAULT");
        switch (role) {
            case "client" -> kafka(
                ConnectionMode.CLIENT, new AbstractConfig(new ConfigDef().withClientSslSupport(), given, false).values());
            case "listener" -> kafka(
                ConnectionMode.SERVER,
                new AbstractConfig(BrokerSecurityConfigs.CONFIG_DEF, given, false)
                    .valuesWithPrefixOverride("listener.name.controller."));
            case "zookeeper client" -> zookeeper(new ClientX509Util(), given, true);
            case "zookeeper server" -> zookeeper(new ClientX509Util(), given, false);
            case "zookeeper peer" -> zookeeper(new QuorumX509Util(), given, false);
            default -> throw new AssertionError(role);
        }
    }

    private static void kafka(ConnectionMode mode, Map<String, ?> configs) {
        SslFactory factory = new SslFactory(mode);
        factory.configure(new HashMap<>(configs));
        mapper = SslPrincipalMapper.fromRules((String) configs.get("ssl.principal.mapping.rules"));
        engines = host -> factory.createSslEngine(host, 1);
    }

    private static void zookeeper(X509Util util, Map<String, String> given, boolean isClient) throws Exception {
        ZKConfig config = new ZKConfig();
        given.forEach(config::setProperty);
        var context = util.createSSLContextAndOptions(config).getSSLContext();
        engines = host -> {
            SSLEngine made = context.createSSLEngine(host, 1);
            made.setUseClientMode(isClient);
            made.setNeedClientAuth(!isClient);
            return made;
        };
    }

    /** The engine's bytes for the peer, and whether its handshake is complete. */
    private static List<String> feed(ByteBuffer received) throws Exception {
        ByteArrayOutputStream sent = new ByteArrayOutputStream();
        ByteBuffer buffer = ByteBuffer.allocate(BUFFER_BYTES);
        for (HandshakeStatus status; (status = engine.getHandshakeStatus()) != HandshakeStatus.NOT_HANDSHAKING; ) {
            buffer.clear();
            if (status == HandshakeStatus.NEED_TASK) {
                engine.getDelegatedTask().run();
            } else if (status == HandshakeStatus.NEED_WRAP) {
                engine.wrap(ByteBuffer.allocate(0), buffer);
                sent.write(buffer.array(), 0, buffer.position());
            } else if (engine.unwrap(received, buffer).getStatus() != SSLEngineResult.Status.OK) {
                break;
            }
        }
        boolean isDone = engine.getHandshakeStatus() == HandshakeStatus.NOT_HANDSHAKING && !engine.isOutboundDone();
        return List.of(HEX.formatHex(sent.toByteArray()), isDone ? "done" : "");
    }

    private static String principal() throws SSLPeerUnverifiedException {
        var context = new SslAuthenticationContext(engine.getSession(), InetAddress.getLoopbackAddress(), "CONTROLLER");
        return new DefaultKafkaPrincipalBuilder(null, mapper).build(context).toString();
    }

    /** The module, then names and values. */
    private static List<String> options(String text) {
        var entry = JaasContext.loadClientContext(Map.of("sasl.jaas.config", new Password(text)))
            .configurationEntries().get(0);
        List<String> words = new ArrayList<>(List.of(entry.getLoginModuleName()));
        entry.getOptions().forEach((name, value) -> words.addAll(List.of(String.valueOf(name), (String) value)));
        return words;
    }
}
