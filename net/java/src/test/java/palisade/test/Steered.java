package palisade.test;

import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import palisade.Client;
import palisade.Grant;
import palisade.Job;
import palisade.LockOptions;

/** The driver's commands that run work under a grant. */
record Steered(Client client, Command command, Thing thing) {
    /** Runs until the test ends it, also after it was told to stop. */
    private Void work(Grant grant) {
        if (!command.text("op").equals("lead")) {
            grant.onLost(loss -> thing.told.complete(null));
        }
        thing.show(grant.fence());
        while (true) {
            try {
                String how = thing.orders.take();
                if (how.equals("fail")) {
                    throw new IllegalStateException("the work fails");
                } else if (how.equals("read")) {
                    client.get(grant.key());
                }
                return null;
            } catch (InterruptedException e) {
                thing.told.complete(null);
            }
        }
    }

    private CompletableFuture<Void> future(Grant grant) {
        return CompletableFuture.runAsync(() -> work(grant), task -> Driver.daemon(task).start());
    }

    private void begin(Callable<?> call) {
        Driver.daemon(() -> {
            try {
                if (call.call() instanceof Future<?> future) {
                    future.get();
                }
                thing.ended.complete(null);
            } catch (Exception e) {
                thing.fail(e);
            }
        }).start();
    }

    void wrap(LockOptions options) {
        begin(() -> client.locked((String key) -> key, key -> options,
                (key, lock) -> command.flag("future") ? future(lock) : work(lock)).call(command.text("key")));
    }

    void job() {
        var plain = Job.of(command.text("key"), command.text("slot"));
        var job = command.maxHold() == null ? plain : plain.maxHold(command.maxHold());
        begin(() -> command.flag("future") ? client.onceAsync(job, this::future) : client.once(job, this::work));
    }

    void lead() {
        var candidate = client.lead(command.text("key"), command.text("value"), command.maxHold(), leadership -> {
            if ("steered".equals(command.text("work"))) {
                work(leadership);
                return;
            }
            thing.show(leadership.fence());
            if (!command.has("work")) {
                Thread.sleep(Long.MAX_VALUE);
            }
        }, null, !command.has("on_leader") ? null : leader -> {
            throw new IllegalStateException("the callback fails");
        });
        thing.made.complete(candidate);
        begin(() -> {
            candidate.await();
            return null;
        });
    }
}
