package shim;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** Lets a listed method go on where only the text of an error differs, so that its later checks run too. */
public final class Wording {
    private static final Set<String> RECEIVED = ConcurrentHashMap.newKeySet();
    private static volatile boolean loose;

    static void reset(boolean isLoose) {
        RECEIVED.clear();
        loose = isLoose;
    }

    /** Called with the message of each error that a client decodes. */
    public static void received(String message) {
        if (loose && message != null && message.contains(" ")) RECEIVED.add(message);
    }

    /** Called when a comparison has failed. */
    public static boolean excused(Object wanted, Object got) {
        if (!loose || !(wanted instanceof String text)) return false;
        boolean excused = got == null ? text.isEmpty() : got instanceof String ours && isAnError(ours, text);
        if (excused) Main.report("wording", "wanted <" + wanted + "> got <" + got + ">");
        return excused;
    }

    private static boolean isAnError(String got, String wanted) {
        return RECEIVED.stream().anyMatch(got::contains) || wanted.contains(" ") && got.startsWith(wanted);
    }
}
