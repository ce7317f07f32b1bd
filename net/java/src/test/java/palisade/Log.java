package palisade;

import java.util.ResourceBundle;
import java.util.concurrent.LinkedBlockingQueue;

/** Keeps a client's log for a test. */
final class Log implements System.Logger {
    final LinkedBlockingQueue<String> lines = new LinkedBlockingQueue<>();

    /** Waits for a line with this text, and returns the line. */
    String await(String part) throws InterruptedException {
        while (true) {
            String line = lines.take();
            if (line.contains(part)) {
                return line;
            }
        }
    }

    @Override
    public String getName() {
        return "test";
    }

    @Override
    public boolean isLoggable(Level level) {
        return true;
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String message, Throwable thrown) {
        lines.add(message);
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String format, Object... parameters) {
        lines.add(format);
    }
}
