import java.io.*;
import java.net.*;
import java.security.KeyStore;
import java.util.*;
import javax.net.ssl.*;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.kerberos.*;

/** Prints a name for each line: the user for "RULES tab PRINCIPAL", or the subject that a keystore's server presents. */
public class Identities {
    public static void main(String[] args) throws Exception {
        PrintStream out = new PrintStream(System.out, true, "UTF-8");
        for (String line : new String(System.in.readAllBytes(), "UTF-8").split("\n")) {
            String[] fields = line.split("\t");
            out.println(fields.length == 2 ? user(fields[0], fields[1]) : subject(line));
        }
        System.exit(0);
    }

    @SuppressWarnings("unchecked")
    static String user(String text, String principal) {
        try {
            List<String> rules = (List<String>) ConfigDef.parseType("rules", text, ConfigDef.Type.LIST);
            return KerberosShortNamer.fromUnparsedRules("A.COM", rules).shortName(KerberosName.parse(principal));
        } catch (IOException | RuntimeException error) {
            return "(rejected)";
        }
    }

    static String subject(String path) throws Exception {
        char[] password = "sesame".toCharArray();
        KeyStore store = KeyStore.getInstance(new File(path), password);
        try (OutputStream copy = new FileOutputStream(path)) {
            store.store(copy, password);
        }
        KeyManagerFactory keys = KeyManagerFactory.getInstance("SunX509");
        keys.init(store, password);
        TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(store);
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
        InetAddress host = InetAddress.getLoopbackAddress();
        ServerSocket server = context.getServerSocketFactory().createServerSocket(0, 1, host);
        SSLSocket client = (SSLSocket) context.getSocketFactory().createSocket(host, server.getLocalPort());
        new Thread(((SSLSocket) server.accept())::getSession).start();
        return client.getSession().getPeerPrincipal().getName();
    }
}
