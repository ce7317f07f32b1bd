package palisade;

import java.io.IOException;
import java.io.OutputStream;
import java.security.SecureRandom;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;

/** The sessions that share a secret, at most one in each shard. One tie covers them all. */
final class Family {
    static final SecureRandom RANDOM = new SecureRandom();

    final String secret;

    private final Sessions all;
    private final Proxies proxies;
    private final List<Session> members = new ArrayList<>();
    /** Ends the ties. Null until the first is made. */
    private Signal untied;
    /** Set when a proxy has the tie, all have failed, or they have had their time. */
    private final Signal settled = new Signal();
    private int untried;
    private Failure refusal;

    Family(Sessions all) {
        this.all = all;
        proxies = all.proxies;
        byte[] bytes = new byte[16];
        RANDOM.nextBytes(bytes);
        secret = HexFormat.of().formatHex(bytes);
    }

    void join(Session session) {
        if (all.isTied) {
            members.add(session);
        }
    }

    /** Takes a session that has ended. The tie outlasts the last session, whose work may still be stopping. */
    void leave(Session session) {
        if (all.isTied) {
            proxies.hub.after(session.handle == null ? 0 : 2 * all.ttl, () -> {
                members.remove(session);
                if (members.isEmpty()) {
                    retire();
                    if (untied != null) {
                        untied.set(Failure.CANCELLED);
                    }
                }
            });
        }
    }

    private void retire() {
        if (all.family == this) {
            all.family = null;
        }
    }

    /**
     * Returns what a session waits for, so that a crash right after its first grant is covered. It uses every proxy on
     * a Unix socket, because a tie is never closed for being late.
     */
    Signal tie() {
        if (!all.isTied) {
            settled.set();
        } else if (untied == null) {
            untied = proxies.stopped.child();
            untried = proxies.sockets().size();
            proxies.sockets().forEach(socket -> new Tie(socket).connect());
            proxies.hub.after(Request.ANSWER_TIME, settled::set);
        }
        return settled;
    }

    private void tried(Failure failure) {
        if (failure != null && (failure.isFinal() || failure.isDoubtful())) {
            refusal = failure;
        }
        if (failure == null) {
            settled.set();
        } else if (--untried == 0 && !settled.isSet()) {
            if (refusal != null) {
                retire();
            }
            settled.set(refusal);
        }
    }

    /** Keeps a connection open whose end closes the sessions. */
    private final class Tie {
        private final Route socket;
        private int round;
        private boolean isTried;
        private boolean hasWarned;

        Tie(Route socket) {
            this.socket = socket;
        }

        void connect() {
            var session = members.stream().filter(Session::isValid).findAny().orElse(null);
            if (session == null) {
                retry(0);
                return;
            }
            var attempt = new Attempt(proxies, socket, session.call(Request.TIE, ""), untied);
            attempt.isFresh = true;
            attempt.start((reply, failure) -> {
                if (!isTried) {
                    isTried = true;
                    tried(failure);
                }
                // After a loss, the other sessions may have ended too.
                round = failure == null || failure.isLoss() ? 0 : round;
                if (failure == null) {
                    hasWarned = false;
                    proxies.hub.spawn(() -> hold(attempt, reply));
                    return;
                } else if (!failure.isLoss() && !hasWarned && !untied.isSet()) {
                    hasWarned = true;
                    proxies.hub.log(System.Logger.Level.WARNING,
                            "cannot tie the session at " + socket + ", retrying: " + failure.getMessage());
                }
                attempt.cancel();
                retry(failure.rest);
            });
        }

        private void hold(Attempt attempt, Reply reply) {
            try {
                reply.stream.transferTo(OutputStream.nullOutputStream());
            } catch (IOException e) {
                proxies.hub.log(System.Logger.Level.DEBUG, "the tie at " + socket + " ended: " + e);
            }
            proxies.hub.run(() -> {
                attempt.cancel();
                retry(0);
            });
        }

        private void retry(long rest) {
            if (!untied.isSet()) {
                proxies.hub.after(Math.max(Clock.backoff(round++), rest), this::connect);
            }
        }
    }
}
