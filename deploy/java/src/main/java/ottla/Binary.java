package ottla;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Locale;

/** The program in this jar, which is copied to the temporary directory once for each JVM. */
final class Binary {
    private static final String PREFIX = "ottla-junit-";
    /** A younger copy may belong to a JVM in another container, whose process cannot be seen. */
    private static final long MIN_AGE_MS = 3_600_000;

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
                var file = Files.createTempDirectory(PREFIX + ProcessHandle.current().pid() + "-").resolve("ottla").toFile();
                file.getParentFile().deleteOnExit();
                file.deleteOnExit();
                Files.copy(program, file.toPath());
                file.setExecutable(true);
                copy = file.toPath();
                removeAbandoned(file.getParentFile().getParentFile());
            }
        }
        return copy;
    }

    /** Removes the copies of JVMs that were killed. */
    private static void removeAbandoned(File temporary) {
        var folders = temporary.listFiles((parent, name) -> name.matches(PREFIX + "\\d{1,9}-\\d+"));
        for (var folder : folders == null ? new File[0] : folders) {
            var hasEnded = ProcessHandle.of(Long.parseLong(folder.getName().split("-")[2])).isEmpty();
            if (hasEnded && folder.lastModified() < System.currentTimeMillis() - MIN_AGE_MS && !Files.isSymbolicLink(folder.toPath())) {
                new File(folder, "ottla").delete();
                folder.delete();
            }
        }
    }
}
