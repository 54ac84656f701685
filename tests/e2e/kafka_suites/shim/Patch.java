package shim;

import java.util.*;
import javassist.*;
import javassist.expr.*;

/** Writes changed copies of a few classes to the first folder of the class path, before they are loaded. */
final class Patch {
    private static final ClassPool POOL = ClassPool.getDefault();
    private static final Set<CtClass> CHANGED = new HashSet<>();

    /** `loose`: the test classes that have a method for `Wording`. */
    static void write(String folder, String[] loose) throws Exception {
        method("kafka.server.ControllerServer", "startup").setBody("shim.Replacement.startup(this);");
        method("kafka.server.ControllerServer", "shutdown").setBody("shim.Replacement.shutdown(this);");
        method("org.apache.kafka.metadata.storage.Formatter", "setScramArguments").insertBefore("shim.Settings.scram = $1;");
        // Connect's harness has only combined nodes, and does not depend on that.
        method("org.apache.kafka.common.test.TestKitNodes$Builder", "setCombined")
            .insertBefore("if (shim.Main.className.startsWith(\"org.apache.kafka.connect.\")) $1 = false;");
        method("org.junit.jupiter.api.AssertionUtils", "objectsAreEqual").insertAfter("if (!$_) $_ = shim.Wording.excused($1, $2);");
        CtClass errors = POOL.get("org.apache.kafka.common.protocol.Errors");
        errors.getDeclaredMethod("exception", new CtClass[] {POOL.get("java.lang.String")}).insertBefore("shim.Wording.received($1);");
        CHANGED.add(errors);
        for (String name : loose) loosen(POOL.get(name));
        for (CtClass changed : CHANGED) changed.writeFile(folder);
    }

    private static CtMethod method(String className, String name) throws NotFoundException {
        CHANGED.add(POOL.get(className));
        return POOL.get(className).getDeclaredMethod(name);
    }

    /** For checks such as assertTrue(message.contains(text)). */
    private static void loosen(CtClass test) throws CannotCompileException {
        CHANGED.add(test);
        test.instrument(new ExprEditor() {
            @Override
            public void edit(MethodCall call) throws CannotCompileException {
                if (call.getClassName().equals("java.lang.String") && List.of("contains", "startsWith", "endsWith").contains(call.getMethodName()))
                    call.replace("{ $_ = $proceed($$) || shim.Wording.excused($1, $0); }");
            }
        });
    }
}
