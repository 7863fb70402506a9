import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import java.util.jar.JarEntry;
import java.util.jar.JarFile;
import java.util.regex.Pattern;
import net.bytebuddy.jar.asm.ClassReader;
import net.bytebuddy.jar.asm.Opcodes;

/** Prints the test classes that start a broker, out of the jars that are its arguments. The largest come first. */
public final class TestClasses {
    /** What a class names if it, or a class that extends it, starts a cluster. */
    private static final Pattern STARTS_CLUSTER = Pattern.compile("api/Cluster(Tests?|Template);|KafkaClusterTestKit|EmbeddedKafkaCluster");
    private static final String HARNESS = "kafka/server/QuorumTestHarness";

    private final Map<String, byte[]> classes = new HashMap<>();

    private TestClasses() {
    }

    public static void main(String[] jars) throws IOException {
        TestClasses found = new TestClasses();
        for (String jar : jars) {
            found.read(jar);
        }
        found.classes.keySet().stream().filter(found::isConcrete).filter(found::startsCluster)
            .sorted((one, other) -> found.size(other) - found.size(one))
            .forEach(name -> System.out.println(name.replace('/', '.')));
    }

    private void read(String path) throws IOException {
        try (JarFile jar = new JarFile(path)) {
            for (JarEntry entry : jar.stream().filter(one -> one.getName().matches("[^$]*(\\$\\w+Test)?\\.class")).toList()) {
                classes.put(entry.getName().replace(".class", ""), jar.getInputStream(entry).readAllBytes());
            }
        }
    }

    /** With the classes that it extends. */
    private int size(String name) {
        byte[] code = classes.get(name);
        return code == null ? 0 : code.length + size(new ClassReader(code).getSuperName());
    }

    private boolean isConcrete(String name) {
        return (new ClassReader(classes.get(name)).getAccess() & Opcodes.ACC_ABSTRACT) == 0;
    }

    private boolean startsCluster(String name) {
        byte[] code = classes.get(name);
        if (code == null) {
            return false;
        }
        return name.equals(HARNESS) || STARTS_CLUSTER.matcher(new String(code, StandardCharsets.ISO_8859_1)).find()
            || startsCluster(new ClassReader(code).getSuperName());
    }
}
