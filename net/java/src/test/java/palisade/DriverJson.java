package palisade;

import java.util.Map;

/** Lends the client's JSON code to the driver, which otherwise uses only the public API. */
public final class DriverJson {
    private DriverJson() {
    }

    public static Map<?, ?> parse(String line) {
        return (Map<?, ?>) Json.parse(line).value();
    }

    public static String write(Map<String, Object> object) {
        return Json.write(new StringBuilder(), object).toString();
    }
}
