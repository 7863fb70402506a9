package ottla;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Locale;

/** The program in this jar, which is copied to the temporary directory once for each JVM. */
final class Binary {
    private static Path copy;

    private Binary() {}

    static synchronized Path path() throws IOException {
        if (copy == null) {
            var system = System.getProperty("os.name").toLowerCase(Locale.ROOT);
            var platform = system + "-" + System.getProperty("os.arch").replace("amd64", "x86_64");
            try (var program = Binary.class.getResourceAsStream(platform + "/ottla")) {
                if (program == null) {
                    throw new OttlaException("ottla-junit has no binary for " + platform);
                }
                var file = Files.createTempDirectory("ottla-junit-").resolve("ottla").toFile();
                file.getParentFile().deleteOnExit();
                file.deleteOnExit();
                Files.copy(program, file.toPath());
                file.setExecutable(true);
                copy = file.toPath();
            }
        }
        return copy;
    }
}
