import java.security.GeneralSecurityException;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.util.HashMap;
import java.util.Map;

/** Keys for certificates. Within a test all of them differ, and the next test gets the same ones again. */
final class KeyPairs {
    private static final Map<String, KeyPair> MADE = new HashMap<>();
    private static int taken;

    private KeyPairs() {
    }

    static synchronized KeyPair next(String algorithm) throws GeneralSecurityException {
        String name = algorithm + taken++;
        if (!MADE.containsKey(name)) {
            KeyPairGenerator generator = KeyPairGenerator.getInstance(algorithm);
            generator.initialize(algorithm.equals("EC") ? 256 : 2048);
            MADE.put(name, generator.generateKeyPair());
        }
        return MADE.get(name);
    }

    static synchronized void rewind() {
        taken = 0;
    }
}
