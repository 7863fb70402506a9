import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import javax.net.ssl.SSLServerSocket;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;

/**
 * Runs keytool, and serves TLS with the stores that Apache Kafka reads, all in one JVM. Each line of the input is a command, with tabs
 * between its words, and gets one line as its answer.
 */
public final class Stores {
    public static void main(String[] arguments) throws Exception {
        PrintStream answers = System.out;
        System.setOut(System.err);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            List<String> words = List.of(line.split("\t", -1));
            List<String> rest = words.subList(1, words.size());
            answers.println(words.get(0).equals("keytool") ? keytool(rest) : serve(rest));
            answers.flush();
        }
    }

    /** A failure ends the JVM, as it ends keytool. */
    private static String keytool(List<String> words) throws ReflectiveOperationException {
        Properties before = (Properties) System.getProperties().clone();
        List<String> arguments = new ArrayList<>();
        for (String word : words) {
            if (word.startsWith("-J-D")) {
                String[] property = word.substring("-J-D".length()).split("=", 2);
                System.setProperty(property[0], property[1]);
            } else {
                arguments.add(word);
            }
        }
        Class.forName("sun.security.tools.keytool.Main").getMethod("main", String[].class)
            .invoke(null, (Object) arguments.toArray(new String[0]));
        System.setProperties(before);
        return "done";
    }

    /** The port of a listener with these settings, or why there is none. */
    private static String serve(List<String> settings) throws IOException {
        Map<String, String> texts = new HashMap<>();
        settings.forEach(setting -> texts.put(setting.split("=", 2)[0], setting.split("=", 2)[1]));
        DefaultSslEngineFactory factory = new DefaultSslEngineFactory();
        try {
            Map<String, Object> configs = new ConfigDef().withClientSslSupport().parse(texts);
            configs.put("ssl.client.auth", texts.getOrDefault("ssl.client.auth", "none"));
            factory.configure(configs);
        } catch (RuntimeException refusal) {
            return "refused: " + (refusal + " " + refusal.getCause()).replace('\n', ' ');
        }
        SSLServerSocket listener = (SSLServerSocket) factory.sslContext().getServerSocketFactory()
            .createServerSocket(0, 8, InetAddress.getByName("127.0.0.1"));
        listener.setNeedClientAuth("required".equals(texts.get("ssl.client.auth")));
        Thread thread = new Thread(() -> echo(listener));
        thread.setDaemon(true);
        thread.start();
        return Integer.toString(listener.getLocalPort());
    }

    private static void echo(SSLServerSocket listener) {
        while (true) {
            try (Socket client = listener.accept()) {
                client.getInputStream().transferTo(client.getOutputStream());
            } catch (IOException | RuntimeException refusal) {
                System.err.println(refusal);
            }
        }
    }
}
