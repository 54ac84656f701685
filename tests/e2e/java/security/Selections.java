import java.io.*;
import java.nio.ByteBuffer;
import java.security.PrivilegedExceptionAction;
import java.util.*;
import javax.net.ssl.*;
import javax.security.auth.Subject;
import javax.security.auth.kerberos.KerberosTicket;
import javax.security.auth.login.*;
import org.apache.kafka.clients.admin.AdminClientConfig;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.config.internals.BrokerSecurityConfigs;
import org.apache.kafka.common.network.*;
import org.apache.kafka.common.security.JaasContext;
import org.apache.kafka.common.security.authenticator.*;
import org.apache.kafka.common.security.oauthbearer.*;
import org.apache.kafka.common.security.plain.PlainLoginModule;
import org.apache.kafka.common.security.ssl.*;
import org.ietf.jgss.*;

/** For each line "ROLE tab FILE tab PEER'S FILE tab HOST", prints what Kafka selects, or "!" and why it fails. */
public final class Selections {
    private static final ListenerName LISTENER = new ListenerName("C");

    public static void main(String[] arguments) throws Exception {
        PrintStream out = System.out;
        System.setOut(System.err);
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null; ) {
            String[] fields = line.split("\t");
            try {
                Map<String, Object> own = configs(fields[0], fields[1]);
                out.println(own.get("ssl.keystore.location") == null
                    ? sasl(fields[0], own, fields[3])
                    : tls(fields[0].equals("listener"), own, configs("client", fields[2])));
            } catch (Exception error) {
                out.println("!" + error.toString().replace('\n', ' '));
            }
        }
    }

    @SuppressWarnings("unchecked")
    private static Map<String, Object> configs(String role, String path) throws Exception {
        Properties file = org.apache.kafka.common.utils.Utils.loadProps(path);
        boolean isClient = role.equals("client");
        var definitions = isClient ? AdminClientConfig.configDef() : BrokerSecurityConfigs.CONFIG_DEF;
        var method = ChannelBuilders.class.getDeclaredMethod("channelBuilderConfigs", AbstractConfig.class, ListenerName.class);
        method.setAccessible(true);
        return (Map<String, Object>) method.invoke(null, new AbstractConfig(definitions, file, false), isClient ? null : LISTENER);
    }

    private static String sasl(String role, Map<String, Object> configs, String host) throws Exception {
        Configuration.setConfiguration(null);
        boolean isClient = role.equals("client");
        String mechanism = (String) configs.get(isClient ? "sasl.mechanism" : "sasl.mechanism.controller.protocol");
        JaasContext context = isClient
            ? JaasContext.loadClientContext(configs) : JaasContext.loadServerContext(LISTENER, mechanism, configs);
        if (mechanism.equals("OAUTHBEARER")) {
            var tokens = new OAuthBearerLoginCallbackHandler();
            tokens.configure(configs, mechanism, context.configurationEntries());
            tokens.handle(new javax.security.auth.callback.Callback[] {new OAuthBearerTokenCallback()});
            return "see the issuer";
        }
        DefaultLogin login = new DefaultLogin();
        login.configure(configs, context.name(), context.configuration(), new AbstractLogin.DefaultLoginCallbackHandler());
        Subject subject = login.login().getSubject();
        if (mechanism.equals("GSSAPI")) {
            return role.equals("listener") ? SaslClientAuthenticator.firstPrincipal(subject) : ticket(subject, host);
        }
        if (role.equals("listener")) {
            List<String> users = new ArrayList<>(List.of("ann", "bob", "cyd"));
            users.removeIf(user -> JaasContext.configEntryOption(
                context.configurationEntries(), "user_" + user, PlainLoginModule.class.getName()) == null);
            return String.join(" ", users);
        }
        var name = new javax.security.auth.callback.NameCallback("user");
        var scram = new org.apache.kafka.common.security.scram.ScramExtensionsCallback();
        var handler = new SaslClientCallbackHandler();
        handler.configure(configs, mechanism, context.configurationEntries());
        return Subject.doAs(subject, (PrivilegedExceptionAction<String>) () -> {
            handler.handle(new javax.security.auth.callback.Callback[] {name, scram});
            return Objects.requireNonNull(name.getName()) + (scram.extensions().containsKey("tokenauth") ? "@token" : "");
        });
    }

    /** The client of the ticket, and the realm of the server's name, which SASL/GSSAPI bases on the host. */
    private static String ticket(Subject subject, String host) throws Exception {
        GSSName server = GSSManager.getInstance().createName("kafka@" + host, GSSName.NT_HOSTBASED_SERVICE);
        String name = new String(server.canonicalize(new Oid("1.2.840.113554.1.2.2")).export());
        return subject.getPrivateCredentials(KerberosTicket.class).iterator().next().getClient()
            + " " + name.substring(name.lastIndexOf('@') + 1);
    }

    /** The subject that the peer sees in a handshake, and the trusted subjects. */
    private static String tls(boolean serves, Map<String, Object> own, Map<String, Object> other) throws Exception {
        var factory = new DefaultSslEngineFactory();
        var peers = new DefaultSslEngineFactory();
        factory.configure(own);
        peers.configure(other);
        SSLEngine client = (serves ? peers : factory).createClientSslEngine("127.0.0.1", 1, "");
        SSLEngine server = (serves ? factory : peers).createServerSslEngine("127.0.0.1", 1);
        server.setNeedClientAuth(!serves);
        ByteBuffer up = ByteBuffer.allocate(1 << 16), down = ByteBuffer.allocate(1 << 16), plain = ByteBuffer.allocate(1 << 16);
        for (int round = 0; round < 12; round++) {
            step(client, down, up, plain);
            step(server, up, down, plain);
        }
        Set<String> trusted = new TreeSet<>();
        for (String alias : Collections.list(factory.truststore().aliases())) {
            trusted.add(((java.security.cert.X509Certificate) factory.truststore().getCertificate(alias)).getSubjectX500Principal().getName());
        }
        return (serves ? client : server).getSession().getPeerPrincipal().getName() + " " + String.join(" ", trusted);
    }

    private static void step(SSLEngine engine, ByteBuffer in, ByteBuffer out, ByteBuffer plain) throws Exception {
        engine.wrap(ByteBuffer.allocate(0), out);
        engine.unwrap(in.flip(), plain);
        in.compact();
        for (Runnable task; (task = engine.getDelegatedTask()) != null; ) {
            task.run();
        }
    }
}
