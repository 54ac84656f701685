package shim.swap;

import java.io.IOException;
import java.nio.file.*;
import java.util.*;
import javax.security.auth.login.*;
import shim.Main;

/** Gives a member what Apache's server would find in the test's JVM. */
final class Settings {
    private static final String JAAS_FILE = "java.security.auth.login.config";
    private static final String READ_BY_SERVERS = "zookeeper\\..*|jute\\..*|readonlymode\\.enabled|" + JAAS_FILE;
    /** These methods set a property while their server runs. A member gets it at its start. */
    private static final Map<String, Map<String, String>> SET_LATE = Map.of(
        "test.BufferSizeTest.testCreatesReqs", Map.of("jute.maxbuffer", "100"),
        "test.BufferSizeTest.testSetReqs", Map.of("jute.maxbuffer", "100"),
        "test.SaslAuthDesignatedClientTest.testReadAccessUser", Map.of("zookeeper.letAnySaslUserDoX", "anyone"),
        "test.SaslSuperUserTest.testOtherSuperIsSuper", Map.of("zookeeper.superUser.1", "other_super"));

    static Map<String, String> overrides() throws IOException {
        Map<String, String> keys = new TreeMap<>(SET_LATE.getOrDefault(Main.method, Map.of()));
        for (String key : System.getProperties().stringPropertyNames())
            if (key.matches(READ_BY_SERVERS)) keys.put(key, System.getProperty(key));
        // AuthTest's own provider rejects every login, as a member does for an unknown scheme.
        keys.values().remove("org.apache.zookeeper.test.InvalidAuthProvider");
        if (keys.containsKey("zookeeper.sasl.serverconfig")) keys.putIfAbsent(JAAS_FILE, writeJaasFile(keys.get("zookeeper.sasl.serverconfig")));
        if (Inside.isAboutContainers()) keys.put("znode.container.checkIntervalMs", "" + Inside.CHECK_INTERVAL_MS);
        keys.put("quorate.free.space.floor.bytes", "0");
        return keys;
    }

    /** For a test that has its JAAS configuration only in memory. The member must choose between the two sections. */
    private static String writeJaasFile(String section) throws IOException {
        StringBuilder text = new StringBuilder();
        for (String name : List.of("Server", section)) {
            AppConfigurationEntry entry = Configuration.getConfiguration().getAppConfigurationEntry(name)[0];
            text.append(name + " { " + entry.getLoginModuleName() + " required");
            entry.getOptions().forEach((key, value) -> text.append(" " + key + "=\"" + value + "\""));
            text.append("; };\n");
        }
        return Files.writeString(Files.createTempFile("jaas", ".conf"), text).toString();
    }
}
