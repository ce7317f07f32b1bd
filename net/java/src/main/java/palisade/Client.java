package palisade;

import java.io.IOException;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.SortedMap;
import java.util.function.Consumer;
import java.util.function.Function;
import javax.net.ssl.SSLSocketFactory;

/**
 * Talks to one cluster. A program needs only one client, because its threads exclude each other as processes do.
 *
 * <pre>{@code
 * try (var client = Client.create();
 *         var lock = client.lock("report", LockOptions.resource("s3://reports/daily"))) {
 *     upload(report, lock.fence());
 * }
 * }</pre>
 *
 * <p>The client keeps what it holds in one session for each shard, which it opens at first use and renews in daemon
 * threads. Its own reads are linearizable.
 */
public final class Client extends Reads implements AutoCloseable {
    final Holdings holdings = new Holdings(this);

    /** Null until the client is closed. Then what its sessions wait for. */
    private List<Signal> closes;

    private Client(Sessions sessions) {
        super(sessions, Consistency.LINEARIZABLE);
    }

    /** Makes a client with the settings of the environment. It does not connect yet. */
    public static Client create() {
        return builder().build();
    }

    /** Begins a client whose settings go before those of the environment. */
    public static Builder builder() {
        return new Builder(System.getenv());
    }

    /**
     * Waits in the key's queue until the lock is granted. Once the cluster has answered this client, no outage ends the
     * wait. Unless the lock is {@link LockOptions#reentrant reentrant}, a thread that holds the key waits for itself.
     *
     * @throws BusyException if somebody else holds the key at the {@link LockOptions#timeout timeout}
     * @throws UnavailableException if the cluster has not answered by then
     */
    public Lock lock(String key, LockOptions options) throws InterruptedException {
        return holdings.lock(key, options);
    }

    /** Does {@link #lock}, but returns nothing if the key is busy. It waits only if the options have a timeout. */
    public Optional<Lock> tryLock(String key, LockOptions options) throws InterruptedException {
        try {
            return Optional.of(lock(key, options.hasty()));
        } catch (BusyException e) {
            return Optional.empty();
        }
    }

    /**
     * Takes the locks of up to 64 keys, or none. All clients take keys in the order of their UTF-8 bytes, so such calls
     * cannot deadlock. The timeout is for all keys together, and the longest hold counts from the last grant. Fenced
     * locks need a {@link LockOptions#resourceOf resource for each key}.
     */
    public Locks lockAll(Collection<String> keys, LockOptions options) throws InterruptedException {
        return holdings.lockAll(keys, options);
    }

    /** Tells whether this thread has taken a grant of the key that is still valid. It sends no request. */
    public boolean holds(String key) {
        return hub.get(() -> holdings.holds(key));
    }

    /** Wraps a function so that each call holds a lock, whose key and options come from the argument. */
    public <A, R, E extends Exception> Locked<A, R, E> locked(Function<A, String> keyOf,
            Function<A, LockOptions> optionsOf, Locked.Body<A, R, E> body) {
        return new Locked<>(this, keyOf, optionsOf, body);
    }

    /** Waits until this client leads the election. Others read the value with {@link #leader} or {@link #observe}. */
    public Leadership campaign(String key, String value) throws InterruptedException {
        return hub.call(() -> campaign(key, value, true, proxies.limit(), null));
    }

    /** Does {@link #campaign(String, String)}, but throws {@link BusyException} if another leads at the timeout. */
    public Leadership campaign(String key, String value, Duration timeout) throws InterruptedException {
        return campaign(key, value, Objects.requireNonNull(timeout, "timeout"), null);
    }

    /**
     * Does {@link #campaign(String, String, Duration)}, and makes the leadership lost after a
     * {@link LockOptions#maxHold longest hold}. Each of the two durations may be null, for no limit.
     */
    public Leadership campaign(String key, String value, Duration timeout, Duration maxHold)
            throws InterruptedException {
        Clock.checkMaxHold(maxHold);
        boolean waits = timeout == null || !Clock.notNegative(timeout, "the timeout").isZero();
        var limit = proxies.limit().until(waits ? Clock.after(timeout) : Clock.NEVER);
        return hub.call(() -> campaign(key, value, waits, limit, maxHold));
    }

    Leadership campaign(String key, String value, boolean waits, Limit limit, Duration maxHold)
            throws InterruptedException {
        String members = Json.members("value", Objects.requireNonNull(value, "value"));
        var wish = new Wish(Request.CAMPAIGN, Objects.requireNonNull(key, "key"), members, waits, limit);
        var claim = holdings.add(wish.obtain(sessions));
        claim.limitTo(maxHold);
        return new Leadership(this, claim);
    }

    /**
     * Campaigns again and again in a daemon thread, which does the work whenever this client leads. When the work
     * returns, the client resigns and campaigns again. A loss interrupts the work. Outages are waited out. A refusal
     * stops the candidate, and so does an exception of the work while the leadership is valid.
     */
    public Candidate lead(String key, String value, Work<Leadership, Exception> onElected) {
        return lead(key, value, onElected, null, null);
    }

    /**
     * Does {@link #lead(String, String, Work)} with further callbacks, each of which may be null. After a loss,
     * {@code onLost} is called when the work has returned. Another thread gives {@code onLeader} what {@link #observe}
     * shows.
     */
    public Candidate lead(String key, String value, Work<Leadership, Exception> onElected,
            Consumer<? super LostException> onLost, Consumer<Optional<Leader>> onLeader) {
        return lead(key, value, null, onElected, onLost, onLeader);
    }

    /**
     * Does {@link #lead(String, String, Work, Consumer, Consumer)}, and makes each leadership lost after a
     * {@link LockOptions#maxHold longest hold}, unless that is null.
     */
    public Candidate lead(String key, String value, Duration maxHold, Work<Leadership, Exception> onElected,
            Consumer<? super LostException> onLost, Consumer<Optional<Leader>> onLeader) {
        Clock.checkMaxHold(maxHold);
        return new Candidate(this, Objects.requireNonNull(key), Objects.requireNonNull(value), maxHold,
                Objects.requireNonNull(onElected), onLost, onLeader);
    }

    /** Shows the present leader of an election or none, and then each change. */
    public Feed<Optional<Leader>> observe(String key) {
        return Feed.leaders(proxies, key);
    }

    /**
     * Does the work in this thread unless a success of the slot is on record, and tells whether it did. An exception of
     * the work is recorded as a failed try, and passed on. If the thread was interrupted by then, the run was stopped,
     * which is not a try. An interrupted thread waits at most 2 s for the result to be recorded.
     *
     * @throws GivenUpException if the slot has had its tries
     * @throws BusyException if the job still runs elsewhere at the {@link Job#timeout timeout}
     * @throws LostException if the work was done but its result may not be on record, so the slot may run again
     */
    public <E extends Exception> boolean once(Job job, Work<Run, E> work) throws E, InterruptedException {
        Objects.requireNonNull(work);
        var run = hub.call(() -> job.awaitRun(this));
        if (run != null) {
            run.perform(work);
        }
        return run != null;
    }

    /**
     * Puts an ephemeral key with a value of up to 16 KiB.
     *
     * @throws RefusedException with the code {@code owned_by_other} if the key is registered already
     */
    public Registration register(String key, String value) throws InterruptedException {
        Objects.requireNonNull(key);
        Objects.requireNonNull(value);
        return new Registration(this,
                hub.call(() -> sessions.run(key, false, proxies.limit(), in -> Entry.register(in, key, value))));
    }

    /**
     * Makes all changes of the write or none, and returns their revision.
     *
     * @throws ConflictException if a key does not have the required revision
     * @throws LostException if a required grant is no longer held
     * @throws UnavailableException if there was no answer. The message says whether the write may have been applied
     */
    public long write(Write write) throws InterruptedException {
        return write.send(sessions, write.deadline());
    }

    /** Sets a lasting key, and returns its revision. For guards, use {@link #write}. */
    public long set(String key, String value) throws InterruptedException {
        return write(new Write().set(key, value));
    }

    /** Deletes a key if it exists, and returns the revision. For guards, use {@link #write}. */
    public long delete(String key) throws InterruptedException {
        return write(new Write().delete(key));
    }

    /**
     * Replaces the text of a lasting key by compare-and-set, and returns the new value. After a conflict it reads the
     * key and calls the function again, so the function should have no other effect.
     */
    public String update(String key, Function<Optional<String>, String> change) throws InterruptedException {
        return update(key, change, new Write());
    }

    /**
     * Does {@link #update(String, Function)} together with the guards and changes of another write, and within its
     * timeout.
     *
     * @throws ConflictException if the key still conflicts at the timeout, or another key does
     */
    public String update(String key, Function<Optional<String>, String> change, Write with)
            throws InterruptedException {
        var limit = proxies.limit().until(with.deadline());
        for (int round = 0;; round++) {
            with.checkGrants();
            var old = hub.call(() -> get(key, limit));
            if (old.isPresent() && !old.get().valueHex().isEmpty()) {
                throw new PalisadeException(
                        "cannot update `" + key + "` as text: the value is not UTF-8; hint: use get and write");
            }
            String value = Objects.requireNonNull(change.apply(old.map(Item::value)), "the new value");
            try {
                with.set(key, value).ifRevision(key, old.map(Item::modified).orElse(0L))
                        .send(sessions, limit.deadline());
                return value;
            } catch (ConflictException conflict) {
                long next = Clock.now() + Clock.backoff(Math.min(round, 4)) / 4;
                if (!conflict.key().equals(key) || with.guards(key) || next >= limit.deadline()) {
                    throw conflict;
                }
                hub.perform(() -> limit.awaitUntil(next));
            }
        }
    }

    /** Returns reads of another consistency. */
    public Reads reads(Consistency consistency) {
        return new Reads(sessions, consistency);
    }

    /**
     * Shows the lasting and ephemeral keys with a prefix: first the present ones, then after each change. Changes that
     * have arrived together give one map, and no map shows half of a write.
     */
    public Feed<SortedMap<String, String>> follow(String prefix) {
        return Feed.members(proxies, prefix);
    }

    /** Shows the state of all that has the prefix, and then every change. A break may repeat the last revision. */
    public Feed<Event> watch(String prefix) {
        return watch(prefix, "");
    }

    /** Does {@link #watch(String)}, but goes on after the {@link Event#cursor cursor} unless that is empty. */
    public Feed<Event> watch(String prefix, String cursor) {
        return Feed.events(proxies, "prefix", prefix, Objects.requireNonNull(cursor));
    }

    /** Does {@link #watch(String, String)} for one key. */
    public Feed<Event> watchKey(String key, String cursor) {
        return Feed.events(proxies, "key", key, Objects.requireNonNull(cursor));
    }

    /**
     * Ends all calls and holds, and releases all that the client holds. So stop your work first. An interrupt does not
     * end this call. Later calls of other methods throw {@link IllegalStateException}.
     *
     * @throws UnavailableException if the cluster was not told, and frees the keys only when the session expires
     */
    @Override
    public void close() {
        long end = hub.get(() -> Clock.now() + proxies.patience());
        hub.insist(() -> {
            // A job whose result is not on record may run again.
            for (var result : new ArrayList<>(sessions.results)) {
                proxies.limit().awaitUntil(end, result);
            }
            closes = closes != null ? closes : sessions.close();
            var pending = closes;
            for (var close : pending) {
                new Limit(proxies, proxies.stopped).await(close);
            }
            closes = List.of();
            proxies.close();
            for (var close : pending) {
                if (close.cause() != null && !close.cause().isLoss()) {
                    throw close.cause();
                }
            }
        });
    }

    /** The settings of a client. */
    public static final class Builder {
        private final Map<String, String> environment;
        private String url;
        private String clusterId;
        private Duration ttl = Duration.ofSeconds(30);
        private String owner;
        private String token;
        private Path tokenFile;
        private Path authorities;
        private boolean isTied;
        private System.Logger logger;

        Builder(Map<String, String> environment) {
            this.environment = environment;
        }

        /**
         * Lists proxies or nodes, with commas: http://HOST:PORT, https://HOST:PORT or unix:/PATH. The first two may end
         * with a path prefix. The default is PALISADE_URL, or else the ports of {@code palisade dev}.
         */
        public Builder url(String urls) {
            url = urls;
            return this;
        }

        /** Refuses every other cluster. The default is PALISADE_CLUSTER_ID, or else the first cluster that answers. */
        public Builder clusterId(String id) {
            clusterId = id;
            return this;
        }

        /** Says how long the session outlives its last renewal: 500 ms to 1 h, and 30 s by default. */
        public Builder ttl(Duration span) {
            if (span.compareTo(Duration.ofMillis(500)) < 0 || span.compareTo(Duration.ofHours(1)) > 0) {
                throw new IllegalArgumentException("the TTL must be between 500 ms and 1 h, not " + span);
            }
            ttl = span;
            return this;
        }

        /** Sets the name that others see. The default is HOST:PID. */
        public Builder owner(String name) {
            Json.members("owner", name);
            owner = name;
            return this;
        }

        /** Sets a bearer token, which goes before the token file. */
        public Builder token(String bearer) {
            token = bearer;
            return this;
        }

        /** Names a file with a token, which may change. The default is PALISADE_TOKEN_FILE, or else PALISADE_TOKEN. */
        public Builder tokenFile(Path file) {
            tokenFile = file;
            return this;
        }

        /** Names a PEM file of CAs, which may change. The default is PALISADE_AUTHORITIES, or else the JVM's CAs. */
        public Builder authorities(Path file) {
            authorities = file;
            return this;
        }

        /** Frees all that the client holds as soon as this process ends. It needs a unix: URL. */
        public Builder tied(boolean tied) {
            isTied = tied;
            return this;
        }

        /** Sets the logger. The default is the {@link System.Logger} with the name {@code palisade}. */
        public Builder logger(System.Logger output) {
            logger = output;
            return this;
        }

        /**
         * Makes the client. It reads the files, but does not connect yet.
         *
         * @throws IllegalArgumentException if a setting is invalid
         */
        public Client build() {
            var hub = new Hub(logger);
            var caFile = file(authorities, "PALISADE_AUTHORITIES");
            var trusted = caFile == null ? new Credential<SSLSocketFactory>(null)
                    : new Credential<>(caFile, Credential::authorities);
            var proxies = new Proxies(hub, setting(url, "PALISADE_URL"), setting(clusterId, "PALISADE_CLUSTER_ID"),
                    token(hub), trusted);
            if (isTied && proxies.sockets().isEmpty()) {
                throw new IllegalArgumentException(
                        "a tied client needs a proxy on this host; hint: add the proxy's unix:/PATH URL");
            }
            String name = owner != null ? owner : host() + ":" + ProcessHandle.current().pid();
            return new Client(new Sessions(proxies, ttl.toMillis() * Clock.MILLISECOND, name, isTied,
                    setting(null, "PALISADE_HOLDING")));
        }

        private String setting(String given, String variable) {
            return Credential.trim(Credential.trim(given).isEmpty() ? environment.get(variable) : given);
        }

        private Path file(Path given, String variable) {
            return given != null || setting(null, variable).isEmpty() ? given : Path.of(environment.get(variable));
        }

        private Credential<String> token(Hub hub) {
            var file = token != null ? null : file(tokenFile, "PALISADE_TOKEN_FILE");
            if (file == null) {
                String text = token != null ? token : setting(null, "PALISADE_TOKEN");
                return new Credential<>(token == null && text.isEmpty() ? null : Credential.token(text));
            }
            if (!List.of("yes", "true", "on", "1").contains(setting(null, "PALISADE_OPEN_SECRETS"))
                    && Credential.isLeftOpen(file)) {
                hub.logger().log(System.Logger.Level.WARNING, "other users can access the token file `" + file
                        + "`; hint: run `chmod 600` on the file, or set PALISADE_OPEN_SECRETS=yes");
            }
            return new Credential<>(file, Credential::token);
        }

        /** The JDK's way asks DNS, which may take seconds. */
        private static String host() {
            var known = Path.of("/proc/sys/kernel/hostname");
            try {
                return Files.exists(known) ? Files.readString(known).strip() : InetAddress.getLocalHost().getHostName();
            } catch (IOException e) {
                return "unknown";
            }
        }
    }
}
