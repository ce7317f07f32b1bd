package palisade.test;

import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Future;
import palisade.Candidate;
import palisade.Client;
import palisade.Grant;
import palisade.Job;
import palisade.LockOptions;

/** The driver's commands that run work under a grant. */
record Steered(Client client, Command command, Thing thing) {
    /** Runs until the test ends it, also after it was told to stop. */
    private Void work(Grant grant) throws InterruptedException {
        if (!command.flag("blind") && (!command.text("op").equals("lead") || command.flag("future"))) {
            grant.onLost(loss -> thing.told.complete(null));
        }
        thing.show(grant.fence());
        switch (awaitOrder()) {
            case "fail" -> throw new IllegalStateException("the work fails");
            case "stop" -> throw new InterruptedException();
            case "read" -> client.get(grant.key());
            case "write" -> client.set(grant.key(), "written");
            case "close" -> client.close();
            case "cancel" -> thing.caller.interrupt();
            default -> { }
        }
        return null;
    }

    private String awaitOrder() {
        while (true) {
            try {
                return thing.orders.take();
            } catch (InterruptedException e) {
                if (!command.flag("blind")) {
                    thing.told.complete(null);
                }
            }
        }
    }

    private CompletableFuture<Void> future(Grant grant) {
        return CompletableFuture.runAsync(() -> {
            try {
                work(grant);
            } catch (InterruptedException e) {
                throw new CompletionException(e);
            }
        }, task -> Driver.daemon(task).start());
    }

    private void begin(Callable<?> call) {
        var thread = Driver.daemon(() -> {
            try {
                if (call.call() instanceof Future<?> future) {
                    future.get();
                }
                thing.ended.complete(null);
            } catch (Exception e) {
                thing.fail(e);
            }
        });
        thing.caller = command.text("op").equals("lead") ? null : thread;
        thread.start();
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
        var candidate = command.flag("future") ? client.lead(command.text("key"), command.text("value"),
                command.maxHold(), this::future, null, null) : leadInThread();
        thing.made.complete(candidate);
        begin(() -> {
            candidate.await();
            return null;
        });
    }

    private Candidate leadInThread() {
        return client.lead(command.text("key"), command.text("value"), command.maxHold(), leadership -> {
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
    }
}
