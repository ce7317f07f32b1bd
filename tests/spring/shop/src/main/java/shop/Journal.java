package shop;

import java.io.FileNotFoundException;
import java.io.FileOutputStream;
import java.io.PrintStream;
import java.nio.file.Files;
import java.nio.file.Path;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.stereotype.Component;

/** Records what this instance does, for journal.py. */
@Component
class Journal {
    private final String instance;
    private final PrintStream file;

    Journal(@Value("${shop.instance}") String instance) throws FileNotFoundException {
        this.instance = instance;
        file = new PrintStream(new FileOutputStream(instance + ".journal", true));
    }

    void record(String event, String key) {
        record(event, key, System.currentTimeMillis());
    }

    void record(String event, String key, long millis) {
        file.print(millis + " " + event + " " + key + "\n");
    }

    /** Works briefly. To make the work last until a fault, the test creates a file. */
    void work(String key) throws InterruptedException {
        record("begin", key);
        try {
            var prolong = Path.of(instance + "." + key);
            if (Files.exists(prolong)) {
                record("prolonged", key);
                while (Files.exists(prolong)) {
                    Thread.sleep(20);
                }
            }
            Thread.sleep(100);
        } finally {
            record("end", key);
        }
    }
}
