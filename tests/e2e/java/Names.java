import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.Arrays;
import java.util.HexFormat;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;
import sun.security.util.HostnameChecker;

/**
 * Prints what Java and Kafka make of subjects, mapping rules and host names, one line for each line on stdin.
 *
 * Every word is UTF-8 in hexadecimal: "subject PEM", "rules RULES NAME" or "host PEM HOST".
 */
public final class Names {
    public static void main(String[] arguments) throws Exception {
        HexFormat hex = HexFormat.of();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            String[] words = Arrays.stream(line.split(" "))
                .map(word -> new String(hex.parseHex(word), StandardCharsets.UTF_8))
                .toArray(String[]::new);
            System.out.println(hex.formatHex(result(words).getBytes(StandardCharsets.UTF_8)));
        }
    }

    private static String result(String[] words) throws Exception {
        if (words[0].equals("rules")) {
            return user(words[1], words[2]);
        }
        X509Certificate certificate = (X509Certificate) CertificateFactory.getInstance("X.509")
            .generateCertificate(new ByteArrayInputStream(words[1].getBytes(StandardCharsets.US_ASCII)));
        if (words[0].equals("subject")) {
            return user("DEFAULT", certificate.getSubjectX500Principal().getName());
        }
        try {
            // Java's trust manager removes a final dot before it calls the checker.
            HostnameChecker.getInstance(HostnameChecker.TYPE_TLS).match(words[2].replaceAll("\\.$", ""), certificate);
            return "True";
        } catch (CertificateException e) {
            return "False";
        }
    }

    private static String user(String rules, String name) throws Exception {
        try {
            return SslPrincipalMapper.fromRules(rules).getName(name);
        } catch (SslPrincipalMapper.NoMatchingRule e) {
            return "None";
        }
    }
}
