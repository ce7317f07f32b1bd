package palisade;

/** An ephemeral key of a session. */
final class Entry extends Tenure {
    private Entry(Session session, String key) {
        super(session, key, session.over);
    }

    /** Puts the key. If it is left over from a session that this client has lost, it waits until that has vanished. */
    static Entry register(Session session, String key, String value) throws InterruptedException {
        String members = Json.members("key", key, "value", value);
        var entry = reserve(session, key);
        var limit = new Limit(session.proxies, entry.over);
        try {
            for (int round = 0; !entry.isGiven; round++) {
                try {
                    entry.write("/v1/keys/put", members, limit);
                    entry.isGiven = true;
                } catch (Failure failure) {
                    if (!session.all.isLeftOver(failure)) {
                        throw failure;
                    }
                    limit.pause(Clock.backoff(round));
                }
            }
            return entry;
        } finally {
            if (!entry.isGiven) {
                entry.stop(Failure.RELEASED); // The put may have taken effect.
            }
        }
    }

    /** Keeps the threads of a client apart, whose puts the cluster would take as those of one owner. */
    private static Entry reserve(Session session, String key) throws InterruptedException {
        for (var old = session.entries.get(key); old != null; old = session.entries.get(key)) {
            if (old.cause() == null) {
                throw new RefusedException("owned_by_other",
                        "this client has already registered " + Failure.quoted(key)
                                + "; hint: call set on that registration");
            }
            awaitRemoval(session, key, new Limit(session.proxies, session.over));
        }
        var entry = new Entry(session, key);
        session.entries.put(key, entry);
        return entry;
    }

    /** Waits for a closed registration whose delete is still on its way, and would undo a write of the key. */
    static void awaitRemoval(Session session, String key, Limit limit) throws InterruptedException {
        var old = session.entries.get(key);
        if (old != null && old.cause() != null) {
            limit.or(session.over).await(old.stop(Failure.RELEASED));
            session.over.throwCause();
        }
    }

    @Override
    Signal giveUp() {
        var deleted = session.proxies.hub.task(() -> {
            var limit = new Limit(session.proxies, session.over);
            try {
                delete(limit);
            } finally {
                // A delete that is still on its way must not hit the next registration.
                limit.awaitUntil(Clock.NEVER, idle);
                // Otherwise closing deletes the key.
                if (session.over.cause() != Failure.CLOSED) {
                    session.entries.remove(key);
                }
            }
        });
        session.over.listenUntil(deleted, () -> {
            if (session.hasLapsed()) {
                session.deleteLater(key);
            }
        });
        return deleted;
    }

    private void delete(Limit limit) throws InterruptedException {
        for (int round = 0;; round++) {
            try {
                write("/v1/keys/delete", Json.members("key", key), limit);
                return;
            } catch (Failure failure) {
                if (!failure.isDoubtful()) {
                    throw failure;
                }
            }
            limit.pause(Clock.backoff(round));
        }
    }
}
