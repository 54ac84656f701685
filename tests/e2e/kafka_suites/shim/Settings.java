package shim;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.*;
import java.util.*;
import java.util.stream.*;
import javax.security.auth.login.*;
import kafka.server.ControllerServer;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.metadata.*;
import org.apache.kafka.common.record.internal.*;

/** What a test gave to Kafka's controller and formatter, in Quorate's form. */
public final class Settings {
    /** A plaintext listener for `Wire`, where the first one needs a login. */
    static final String OWN_LISTENER = "SHIM";
    private static final int LOWEST = 21, HIGHEST = 33;
    private static final String STANDARD = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    /** The arguments of `--add-scram`; Kafka's records no longer have the passwords. */
    public static volatile List<String> scram;

    static Map<String, String> of(ControllerServer server) {
        Map<String, String> settings = new TreeMap<>();
        server.config().originals().forEach((key, value) -> { if (value != null) settings.put(key, text(value)); });
        if (settings.get("process.roles").contains("broker")) throw Main.notApplicable("combined mode");
        return settings;
    }

    /** Changes the settings in place, and says whether the first listener is plaintext. */
    static boolean translate(Map<String, String> settings, Set<String> listeners) {
        settings.keySet().removeAll(List.of("advertised.listeners", "log.dirs", "log.dir", "broker.id"));
        settings.put("quorate.free.space.floor.bytes", "0");
        for (String key : List.of("create.topic.policy.class.name", "alter.config.policy.class.name"))
            if (settings.containsKey(key)) throw Main.notApplicable("a Java class in " + key);
        // These tests have an authorizer of their own that lets their one user do everything.
        if (settings.getOrDefault("principal.builder.class", "").endsWith("ReturningAuthorized")) settings.remove("authorizer.class.name");
        String authorizer = settings.getOrDefault("authorizer.class.name", "");
        if (!authorizer.isEmpty() && !authorizer.equals(STANDARD)) throw Main.notApplicable("a Java authorizer: " + authorizer);
        String first = listeners.iterator().next();
        List<String> protocols = new ArrayList<>(list(settings.get("listener.security.protocol.map")));
        boolean plain = protocols.stream().noneMatch(p -> p.toUpperCase().startsWith(first + ":S"));
        // The principal builders of the tests only make super users of the brokers.
        boolean built = settings.remove("principal.builder.class") != null;
        if (built || !plain) settings.merge("super.users", "User:ANONYMOUS", (a, b) -> a + ";" + b);
        if (!plain) protocols.add(OWN_LISTENER + ":PLAINTEXT");
        if (!protocols.isEmpty()) settings.put("listener.security.protocol.map", String.join(",", protocols));
        for (String name : listeners)
            if (protocols.stream().anyMatch(p -> p.toUpperCase().startsWith(name + ":SASL"))) jaas(settings, name);
        return plain;
    }

    /** Quorate does not see this JVM's JAAS configuration. */
    private static void jaas(Map<String, String> settings, String listener) {
        AppConfigurationEntry[] entries = Configuration.getConfiguration().getAppConfigurationEntry("KafkaServer");
        for (AppConfigurationEntry entry : entries == null ? new AppConfigurationEntry[0] : entries) {
            if (!entry.getLoginModuleName().endsWith("PlainLoginModule")) continue;
            settings.putIfAbsent("listener.name." + listener.toLowerCase() + ".plain.sasl.jaas.config",
                entry.getLoginModuleName() + " required " + entry.getOptions().entrySet().stream()
                    .map(e -> e.getKey() + "=\"" + e.getValue() + "\"").collect(Collectors.joining(" ")) + ";");
        }
    }

    static List<String> formatOptions(ControllerServer server) {
        Map<String, Integer> levels = new TreeMap<>();
        for (String name : List.of("eligible.leader.replicas", "group", "share", "streams", "transaction")) levels.put(name + ".version", 0);
        for (var record : server.bootstrapMetadata().records()) {
            if (record.message() instanceof FeatureLevelRecord f) levels.put(f.name(), (int) f.featureLevel());
            else if (!(record.message() instanceof UserScramCredentialRecord))
                throw Main.notApplicable("Kafka's format writes a " + record.message().getClass().getSimpleName());
        }
        levels.remove("kraft.version");
        // Many tests name the oldest level that has their feature, and pass on a later one too.
        if (levels.get("metadata.version") < LOWEST) Main.explainFailure("metadata.version " + levels.put("metadata.version", LOWEST));
        levels.merge("metadata.version", HIGHEST, Math::min); // the tests default to the next, unreleased level
        List<String> words = new ArrayList<>();
        levels.forEach((name, level) -> words.add("--feature=" + name + "=" + level));
        if (scram != null) scram.forEach(user -> words.add("--add-scram=" + user));
        return words;
    }

    /** The voters that Kafka's formatter has written for a dynamic quorum. */
    static Map<Integer, String> formattedVoters(Path home) throws IOException {
        Map<Integer, String> voters = new TreeMap<>();
        Path file = home.resolve("__cluster_metadata-0/00000000000000000000-0000000000.checkpoint");
        if (!Files.exists(file)) return voters;
        for (var batch : MemoryRecords.readableRecords(ByteBuffer.wrap(Files.readAllBytes(file))).batches())
            for (var record : batch)
                if (batch.isControlBatch() && ControlRecordType.parse(record.key()) == ControlRecordType.KRAFT_VOTERS)
                    for (var voter : ControlRecordUtils.deserializeVotersRecord(record.value()).voters())
                        voters.put(voter.voterId(), "localhost:" + voter.endpoints().iterator().next().port() + ":" + voter.voterDirectoryId());
        return voters;
    }

    static List<String> list(String text) {
        return text == null ? List.of() : Stream.of(text.split(",")).map(String::trim).filter(s -> !s.isEmpty()).toList();
    }

    private static String text(Object value) {
        if (value instanceof Password p) return p.value();
        if (value instanceof Class<?> c) return c.getName();
        if (value instanceof Collection<?> c) return c.stream().map(Settings::text).collect(Collectors.joining(","));
        return value.toString();
    }
}
