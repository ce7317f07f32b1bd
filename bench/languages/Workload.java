import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;
import palisade.Client;
import palisade.LockOptions;

/** The callers in Java, a thread each: Workload SYSTEM ADDRESS CALLERS new|own|one. run.py has the protocol. */
final class Workload {
    private static final String NEW_PREFIX = "shop/production/order-locks/";
    private static final long HOLD_MS = 1;

    /** Belongs to one caller. It waits for the key, and returns what releases the key. */
    interface Locker {
        AutoCloseable lock(String key) throws Exception;
    }

    /** One client of a system, which all callers share. */
    interface Service {
        Locker newLocker() throws Exception;
    }

    private static final class Round {
        private final long end;
        private final AtomicLong cycles = new AtomicLong();
        private final AtomicLong handovers = new AtomicLong();
        private final AtomicLong worstMs = new AtomicLong();
        private final AtomicLong holder = new AtomicLong(-1);

        Round(double seconds) {
            end = System.nanoTime() + (long) (seconds * 1e9);
        }

        Void run(Locker locker, int caller, String keys) throws Exception {
            boolean isContended = keys.equals("one");
            String key = "k" + ProcessHandle.current().pid() + "-" + (isContended ? 0 : caller);
            do {
                long asked = System.nanoTime();
                AutoCloseable held = locker.lock(keys.equals("new") ? NEW_PREFIX + randomDigits() : key);
                if (isContended) {
                    hold(caller, asked);
                }
                held.close();
                cycles.incrementAndGet();
            } while (System.nanoTime() < end);
            return null;
        }

        private void hold(int caller, long asked) throws InterruptedException {
            long last = holder.getAndSet(caller);
            if (last != -1 && last != caller && System.nanoTime() < end) {
                handovers.incrementAndGet();
            }
            worstMs.accumulateAndGet((System.nanoTime() - asked) / 1_000_000, Math::max);
            Thread.sleep(HOLD_MS);
            if (holder.get() != caller) {
                throw new IllegalStateException("one key was granted to two callers");
            }
        }
    }

    private static String randomDigits() {
        return HexFormat.of().toHexDigits(ThreadLocalRandom.current().nextLong());
    }

    private static Service connect(String system, String address, int callers) throws ReflectiveOperationException {
        if (system.equals("palisade")) {
            Client client = Client.create();
            return () -> key -> client.lock(key, LockOptions.resource(key));
        }
        // By name, so that this file compiles without the peers' libraries.
        var peer = Class.forName(Character.toUpperCase(system.charAt(0)) + system.substring(1));
        return (Service) peer.getDeclaredConstructor(String.class, int.class).newInstance(address, callers);
    }

    public static void main(String[] args) throws Exception {
        // The pool's threads would keep the process alive after a failure.
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        var lockers = new Locker[Integer.parseInt(args[2])];
        Service service = connect(args[0], args[1], lockers.length);
        for (int n = 0; n < lockers.length; n++) {
            lockers[n] = service.newLocker();
        }
        var pool = Executors.newFixedThreadPool(lockers.length);
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            var round = new Round(Double.parseDouble(line));
            var callers = new ArrayList<Callable<Void>>();
            for (Locker locker : lockers) {
                int caller = callers.size();
                callers.add(() -> round.run(locker, caller, args[3]));
            }
            for (var caller : pool.invokeAll(callers)) {
                caller.get();
            }
            System.out.printf("{\"cycles\": %s, \"handovers\": %s, \"worst_ms\": %s}%n",
                    round.cycles, round.handovers, round.worstMs);
        }
        System.exit(0);
    }
}
