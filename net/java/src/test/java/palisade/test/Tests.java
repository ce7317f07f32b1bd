package palisade.test;

import palisade.Suite;

/** Runs the client's own tests, or those whose names contain the argument. Exit status 0 is success. */
public final class Tests {
    private Tests() {
    }

    public static void main(String[] arguments) throws Exception {
        System.exit(Suite.run(arguments.length > 0 ? arguments[0] : "") ? 0 : 1);
    }
}
