// Runs Apache Kafka's tools one after the other in one JVM, so that the clients' code is compiled once.
//
// Each line of the input has a class and its arguments, separated by tabs. The output of the tool is followed by a
// line with "exit" and its status.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.InvocationTargetException;
import java.util.Arrays;
import org.apache.kafka.common.utils.internals.Exit;

public class ToolHost {
    static final class Exited extends Error {
        final int status;

        Exited(int status) {
            this.status = status;
        }
    }

    public static void main(String[] unused) throws Exception {
        Exit.setExitProcedure((status, message) -> {
            throw new Exited(status);
        });
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            System.out.println("exit " + run(line.split("\t")));
        }
        System.exit(0);
    }

    static int run(String[] words) throws ReflectiveOperationException {
        Object arguments = Arrays.copyOfRange(words, 1, words.length);
        try {
            Class.forName(words[0]).getMethod("main", String[].class).invoke(null, arguments);
            return 0;
        } catch (InvocationTargetException thrown) {
            if (thrown.getCause() instanceof Exited exited) {
                return exited.status;
            }
            thrown.getCause().printStackTrace();
            return 1;
        }
    }
}
