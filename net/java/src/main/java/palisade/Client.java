package palisade;

import java.io.IOException;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.SortedMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import java.util.function.Function;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocketFactory;

/**
 * A client for one cluster. A program needs only one client, because threads that share a client exclude each other
 * just as separate processes do.
 *
 * <pre>{@code
 * try (var client = Client.create()) {
 *     var options = LockOptions.resource("s3://reports/daily");
 *     var receipt = client.withLock("report", options, lock -> upload(report, lock.fence()));
 * }
 * }</pre>
 *
 * <p>The client's locks and ephemeral keys belong to a session. The client opens one session in each shard on first
 * use, and renews the sessions in daemon threads.
 *
 * <p>The read methods that the client inherits from {@link Reads} are linearizable. For another consistency, use
 * {@link #reads}.
 */
public final class Client extends Reads implements AutoCloseable {
    final Holdings holdings = new Holdings(this);

    final Closing closing;
    final Reentry reentry;
    /** Null for the global instance. */
    final Telemetry telemetry;
    /** The levels that each thread holds through the views of each key, the innermost first. */
    final Map<Map.Entry<Thread, String>, Deque<Lock>> viewLevels = new ConcurrentHashMap<>();

    private Client(Sessions sessions, long closeGrace, Telemetry telemetry) {
        super(sessions, Consistency.LINEARIZABLE);
        this.telemetry = telemetry;
        closing = new Closing(sessions, closeGrace);
        reentry = new Reentry(hub, closing.blocks);
        Revocation.register(sessions);
    }

    /**
     * Creates a client with the settings from the environment, such as {@code PALISADE_URL}. The client connects on
     * first use.
     *
     * @throws IllegalArgumentException if a setting is invalid
     */
    public static Client create() {
        return builder().build();
    }

    /** Returns a builder for a client. Settings on the builder take precedence over environment variables. */
    public static Builder builder() {
        return new Builder(System.getenv());
    }

    /**
     * Acquires a lock as {@link #lock} does, runs the block, releases the lock, and returns the block's result. If the
     * block returns a future, the lock is held until that future has completed, as {@link Locked} describes.
     *
     * <p>If the block waits for another lock, the cluster knows that this lock is blocked too, and can report a
     * deadlock as certain.
     *
     * @throws BusyException if the key is still held when the {@linkplain LockOptions#timeout timeout} expires
     * @throws LostException if the lock was lost while the block ran
     */
    public <R, E extends Exception> R withLock(String key, LockOptions options, Block<R, E> block)
            throws E, InterruptedException {
        return Locked.during(lock(key, options.wrapped()), block);
    }

    /**
     * Acquires a lock, waiting in the key's queue if necessary. Once the cluster has responded to this client for the
     * first time, the wait continues through any outage, until the timeout if there is one.
     *
     * <p>The timeout limits only the wait for another holder, so a free key is granted however short the timeout is.
     *
     * <p>If this thread already holds the key and the call is not {@linkplain LockOptions#reentrant re-entrant}, the
     * thread waits until another thread closes the first lock.
     *
     * @throws BusyException if the key is still held when the {@linkplain LockOptions#timeout timeout} expires
     * @throws UnavailableException if the cluster has not responded in time, or has never responded
     * @throws TakeoverException if the {@linkplain LockOptions#fenceAt(FenceAt) takeover} failed
     * @throws IllegalStateException if the wait could never end, because this thread holds the key through
     *     {@link #withLock}, {@link #locked}, {@link #lockView} or a {@linkplain LockOptions#confined confined} lock
     */
    public Lock lock(String key, LockOptions options) throws InterruptedException {
        return holdings.lock(key, options);
    }

    /**
     * Acquires a lock if the key is available, and returns an empty {@code Optional} if the key is busy. The call waits
     * only if the options have a {@linkplain LockOptions#timeout timeout}.
     *
     * @throws UnavailableException if the cluster does not respond in time
     */
    public Optional<Lock> tryLock(String key, LockOptions options) throws InterruptedException {
        try {
            return Optional.of(lock(key, options.hasty()));
        } catch (BusyException e) {
            return Optional.empty();
        }
    }

    /**
     * Acquires the locks for up to 64 keys, all or none. Every client takes the keys in the order of their UTF-8 bytes,
     * so two such calls cannot deadlock.
     *
     * <p>The timeout covers all keys together, and the maximum hold time starts at the last grant. For fenced locks,
     * give each key its own resource with {@link LockOptions#resourceOf(Function)}.
     *
     * @throws BusyException if a key is still held when the timeout expires
     * @throws IllegalArgumentException if there are no keys or more than 64, two keys have the same resource, or the
     *     options ask for a pool
     */
    public Locks lockAll(Collection<String> keys, LockOptions options) throws InterruptedException {
        return holdings.lockAll(keys, options);
    }

    /**
     * Returns a {@link java.util.concurrent.locks.Lock} for a key, without acquiring it. The view is always re-entrant,
     * and ignores the timeout in the options.
     */
    public LockView lockView(String key, LockOptions options) {
        return new LockView(this, key, options);
    }

    /** Returns whether this thread has acquired the key and the grant is still valid. This sends no request. */
    public boolean holds(String key) {
        return hub.get(() -> reentry.holds(key));
    }

    /**
     * Wraps a function so that each call holds a lock. The lock's key and options are computed from the call's
     * argument.
     *
     * @param keyOf computes the key from the argument
     * @param optionsOf computes the lock's options from the argument
     * @param body the function to run under the lock
     */
    public <A, R, E extends Exception> Locked<A, R, E> locked(Function<A, String> keyOf,
            Function<A, LockOptions> optionsOf, Locked.Body<A, R, E> body) {
        return new Locked<>(this, keyOf, optionsOf, body);
    }

    /**
     * Waits until this client is the leader of an election, for one term. Other clients read {@code value} with
     * {@link #leader} or {@link #observe}. To resign, close the leadership.
     */
    public Leadership campaign(String key, String value) throws InterruptedException {
        return hub.call(() -> campaign(key, value, true, proxies.claimLimit(), null));
    }

    /**
     * Waits as {@link #campaign(String, String)} does, but no longer than {@code timeout}.
     *
     * @throws BusyException if another candidate is still the leader when the timeout expires
     */
    public Leadership campaign(String key, String value, Duration timeout) throws InterruptedException {
        return campaign(key, value, Objects.requireNonNull(timeout, "timeout"), null);
    }

    /**
     * Waits as {@link #campaign(String, String, Duration)} does, and limits the length of the term.
     *
     * @param timeout how long to wait, or null for no limit
     * @param maxHold how long after the grant the leadership is lost and released, or null for no limit
     */
    public Leadership campaign(String key, String value, Duration timeout, Duration maxHold)
            throws InterruptedException {
        return campaign(key, value, timeout, maxHold, FenceAt.NOWHERE);
    }

    /**
     * Waits as {@link #campaign(String, String, Duration, Duration)} does, and then takes over at the given resources.
     *
     * @throws TakeoverException if the takeover failed. The client has then resigned
     */
    public Leadership campaign(String key, String value, Duration timeout, Duration maxHold, FenceAt fenceAt)
            throws InterruptedException {
        Objects.requireNonNull(fenceAt, "fenceAt");
        MaxHold.checked(maxHold);
        boolean waits = timeout == null || !Clock.notNegative(timeout, "the timeout").isZero();
        var limit = proxies.claimLimit().until(waits ? Clock.after(timeout) : Clock.NEVER);
        var leadership = hub.call(() -> campaign(key, value, waits, limit, maxHold));
        holdings.takeOver(fenceAt, List.of(leadership));
        return leadership;
    }

    Leadership campaign(String key, String value, boolean waits, Limit limit, Duration maxHold)
            throws InterruptedException {
        proxies.isolation.check();
        String members = Json.members("value", Objects.requireNonNull(value, "value"));
        var wish = new Wish(Request.CAMPAIGN, Objects.requireNonNull(key, "key"), members, waits, limit);
        var claim = wish.obtain(sessions);
        claim.limitTo(maxHold);
        return new Leadership(this, claim);
    }

    /**
     * Starts a daemon thread that campaigns repeatedly, and runs {@code onElected} whenever this client is the leader.
     * When {@code onElected} returns, the client resigns and campaigns again. If the leadership is lost, the thread
     * that runs {@code onElected} is interrupted.
     *
     * <p>The candidate continues through outages. It stops when you close it, when the cluster rejects a request, or
     * when {@code onElected} throws an exception while the leadership is valid, unless an {@link UnavailableException}
     * is the cause. The client logs such a failure, and {@link Candidate#await} reports it.
     *
     * @param value the value to publish, which other clients read with {@link #leader} or {@link #observe}
     */
    public Candidate lead(String key, String value, Work<Leadership, Exception> onElected) {
        return lead(key, value, onElected, null, null);
    }

    /**
     * Starts a candidate as {@link #lead(String, String, Work)} does, with further callbacks.
     *
     * @param onLost is called after a loss, once {@code onElected} has returned. May be null
     * @param onLeader is called in a separate thread with the current leader (empty if there is none), and again after
     *     each change. May be null
     */
    public Candidate lead(String key, String value, Work<Leadership, Exception> onElected,
            Consumer<? super LostException> onLost, Consumer<Optional<Leader>> onLeader) {
        return lead(key, value, null, onElected, onLost, onLeader);
    }

    /**
     * Starts a candidate as {@link #lead(String, String, Work, Consumer, Consumer)} does, and limits each term.
     *
     * @param maxHold how long after the grant each leadership is lost and released, or null for no limit
     */
    public Candidate lead(String key, String value, Duration maxHold, Work<Leadership, Exception> onElected,
            Consumer<? super LostException> onLost, Consumer<Optional<Leader>> onLeader) {
        return lead(key, value, maxHold, FenceAt.NOWHERE, onElected, onLost, onLeader);
    }

    /**
     * Starts a candidate as {@link #lead(String, String, Work)} does, which takes over at the given resources before
     * each term's work. If the resource is unavailable or the fence is superseded, the candidate resigns, logs a
     * warning, and campaigns again after 5 s. Any other failed takeover stops the candidate.
     */
    public Candidate lead(String key, String value, FenceAt fenceAt, Work<Leadership, Exception> onElected) {
        return lead(key, value, null, fenceAt, onElected, null, null);
    }

    /**
     * Starts a candidate as {@link #lead(String, String, FenceAt, Work)} does, with the further parameters of
     * {@link #lead(String, String, Duration, Work, Consumer, Consumer)}.
     */
    public Candidate lead(String key, String value, Duration maxHold, FenceAt fenceAt,
            Work<Leadership, Exception> onElected, Consumer<? super LostException> onLost,
            Consumer<Optional<Leader>> onLeader) {
        Objects.requireNonNull(onElected);
        return new Candidate(this, key, value, maxHold, fenceAt, onElected, onLost, onLeader);
    }

    /**
     * Starts a candidate as {@link #lead(String, String, Work)} does, for {@linkplain Work.Returning work with a
     * result}. If that is a future, the term lasts until the future completes or the leadership is lost.
     *
     * <p>The client cannot interrupt a future's work. Use {@link Hold#shouldStop} or {@link Hold#onLost}, which also
     * report that the candidate was closed.
     */
    public Candidate lead(String key, String value, Work.Returning<Leadership, Exception> onElected) {
        return lead(key, value, onElected, null, null);
    }

    /**
     * The same as {@link #lead(String, String, Work, Consumer, Consumer)}, for work with a result. After a loss,
     * {@code onLost} is called without waiting for a future.
     */
    public Candidate lead(String key, String value, Work.Returning<Leadership, Exception> onElected,
            Consumer<? super LostException> onLost, Consumer<Optional<Leader>> onLeader) {
        return lead(key, value, null, onElected, onLost, onLeader);
    }

    /** The same as {@link #lead(String, String, Duration, Work, Consumer, Consumer)}, for work with a result. */
    public Candidate lead(String key, String value, Duration maxHold, Work.Returning<Leadership, Exception> onElected,
            Consumer<? super LostException> onLost, Consumer<Optional<Leader>> onLeader) {
        return lead(key, value, maxHold, FenceAt.NOWHERE, onElected, onLost, onLeader);
    }

    /** The same as {@link #lead(String, String, FenceAt, Work)}, for work with a result. */
    public Candidate lead(String key, String value, FenceAt fenceAt, Work.Returning<Leadership, Exception> onElected) {
        return lead(key, value, null, fenceAt, onElected, null, null);
    }

    /**
     * The same as {@link #lead(String, String, Duration, FenceAt, Work, Consumer, Consumer)}, for work with a result.
     */
    public Candidate lead(String key, String value, Duration maxHold, FenceAt fenceAt,
            Work.Returning<Leadership, Exception> onElected, Consumer<? super LostException> onLost,
            Consumer<Optional<Leader>> onLeader) {
        return lead(key, value, maxHold, fenceAt, (Work<Leadership, Exception>) onElected, onLost, onLeader);
    }

    /** The same as {@link #lead(String, String, Work.Returning)}, for a function that always returns a future. */
    public Candidate leadAsync(String key, String value, Function<Leadership, ? extends CompletionStage<?>> onElected) {
        Objects.requireNonNull(onElected);
        return lead(key, value, leadership -> Objects.requireNonNull(onElected.apply(leadership), "the work's future"));
    }

    /**
     * Divides the places of a pool among all clients that call this method, and runs {@code work} in a new daemon
     * thread for each place that this client gets. The call continues through outages, and returns when the client
     * closes. To leave the pool earlier, interrupt the calling thread. Either way, the work is stopped first.
     *
     * <p>When a place must move, its lock turns invalid as after the signal of a {@link #close}. The work is not
     * interrupted, and can still write and set the note. The place is released when the work returns, or after the
     * {@linkplain LockOptions#stopTimeout stop timeout}. If the work fails or returns early, the client logs a
     * warning, releases that place, and takes another after 5 s.
     *
     * @param places the size of the pool. An existing pool accepts any size from its smallest to its present size
     * @param options the resource of the pool. Of the other options, only {@code fenceAt}, {@code maxHold},
     *     {@code maxPlaces} and {@code stopTimeout} apply
     * @throws RefusedException if the cluster rejects the member, for example for its size or its permissions
     * @throws LostException if the session was evicted or reported dead
     * @throws TakeoverException if a takeover has failed, and a later one would fail too
     * @throws IllegalArgumentException if the options ask for a shared lock or for quarantine
     */
    public void share(String key, int places, LockOptions options, Work<Lock, Exception> work)
            throws InterruptedException {
        Objects.requireNonNull(work);
        String resource = options.resourceFor(key);
        if (options.settings.isShared || options.settings.hasQuarantine) {
            throw new IllegalArgumentException("cannot share a pool with the option shared or quarantine");
        }
        proxies.isolation.check();
        hub.perform(() -> new Member(this, key, places, resource, options.settings, work).run());
    }

    /** The same as {@link #share(String, int, LockOptions, Work)}, for work with a result. */
    public void share(String key, int places, LockOptions options, Work.Returning<Lock, Exception> work)
            throws InterruptedException {
        share(key, places, options, (Work<Lock, Exception>) work);
    }

    /**
     * Opens a feed that returns the current leader of an election, and again after a change of leader or value. An
     * empty {@code Optional} means that there is no leader. A slow reader skips to the newest leader.
     */
    public Feed<Optional<Leader>> observe(String key) {
        return new Feed<>(proxies, "key", key, "", new Inbox.Leaders());
    }

    /**
     * Runs a job in this thread, unless the job's slot has already succeeded. If the job is running on another host,
     * or the cluster is unavailable, the call first waits. The slot stays that of the time of the call.
     *
     * <p>Only a return is a success, so {@link System#exit} is not. A return with the thread's interrupt status set
     * counts as throwing {@link InterruptedException}, which clears the status.
     * If {@code work} throws anything, the run is recorded as a failed attempt and the exception is rethrown. If
     * the thread has been interrupted by then, or a close has given its signal, the run counts as stopped and does not
     * use an attempt, unless the job allows only one attempt. Work that catches an interrupt must throw, or restore the
     * status. An interrupted thread waits at most 2 s for the result to be recorded, and the recording then continues
     * in the background.
     *
     * @return true if this call ran the work, or false if the slot was already done
     * @throws GivenUpException if the slot has used all its attempts
     * @throws BusyException if the job is still running elsewhere when the {@linkplain Job#timeout(Duration) timeout}
     *     expires
     * @throws UnavailableException if an outage lasts until the timeout expires or the next slot is due
     * @throws RefusedException if the slot is done under another schedule, or the cluster has forgotten the slot
     * @throws LostException if the work finished but the result may not have been recorded, or if the work returned
     *     after the signal of a {@link #close}. The slot may then run again
     */
    public <E extends Exception> boolean once(Job job, Work<Run, E> work) throws E, InterruptedException {
        Objects.requireNonNull(work);
        var run = job.start(this);
        if (run != null) {
            run.perform(work);
        }
        return run != null;
    }

    /**
     * Runs a job as {@link #once(Job, Work)} does, for {@linkplain Work.Returning work with a result}. The call waits
     * for a future, and throws its failure. A checked failure is wrapped in a {@link CompletionException}. A loss, a
     * close or an interrupt ends that wait, but the job is not released before the future has completed.
     */
    public <E extends Exception> boolean once(Job job, Work.Returning<Run, E> work) throws E, InterruptedException {
        return once(job, (Work<Run, E>) work);
    }

    /**
     * Runs a job whose work returns a future. The call waits for its turn as {@link #once} does, and starts the work in
     * this thread. The run lasts until the work's future completes, and is a failed attempt if that future fails.
     *
     * <p>If you cancel the returned future before the work's future completes, the run counts as stopped. If the
     * returned future times out by then, the run is a failed attempt. Neither ends the work.
     *
     * @return a future that completes after the result is recorded: with true if this call ran the work, with false if
     *     the slot was already done, or with the work's exception or a {@link LostException}
     * @throws GivenUpException if the slot has used all its attempts
     * @throws BusyException if the job is still running elsewhere when the timeout expires
     */
    public CompletableFuture<Boolean> onceAsync(Job job, Function<Run, ? extends CompletionStage<?>> work)
            throws InterruptedException {
        Objects.requireNonNull(work);
        var run = job.start(this);
        return run == null ? CompletableFuture.completedFuture(false) : run.performAsync(work);
    }

    /**
     * Creates an ephemeral key with a value of at most 16 KiB, and keeps the key registered until you close the
     * {@link Registration}. The key replaces any other client's ephemeral key of that name.
     *
     * @throws RefusedException if the key is a lasting key, or if this client has already registered it
     * @throws UnavailableException if the cluster does not respond in time
     */
    public Registration register(String key, String value) throws InterruptedException {
        Objects.requireNonNull(key);
        Objects.requireNonNull(value);
        proxies.isolation.check();
        return new Registration(this, hub.call(() -> Entry.register(sessions, key, value)));
    }

    /**
     * Applies all changes of a write atomically, and returns their revision.
     *
     * @throws ConflictException if a key does not have the required revision
     * @throws LostException if a required grant is no longer held
     * @throws UnavailableException if the cluster did not confirm the write. {@link Write#mayHaveBeenApplied} tells
     *     whether the outcome is unknown
     */
    public long write(Write write) throws InterruptedException {
        return write.send(sessions, write.deadline());
    }

    /**
     * Sets a lasting (persistent) key to a value of at most 16 KiB, and returns the key's new revision. For a
     * conditional write, use {@link #write}.
     *
     * @throws UnavailableException if the cluster did not confirm the write, which may have been applied
     */
    public long set(String key, String value) throws InterruptedException {
        return write(new Write().set(key, value));
    }

    /**
     * Deletes a key if it exists, and returns the revision of the write. For a conditional write, use {@link #write}.
     *
     * @throws UnavailableException if the cluster did not confirm the write, which may have been applied
     */
    public long delete(String key) throws InterruptedException {
        return write(new Write().delete(key));
    }

    /**
     * Updates a lasting key by compare-and-set, and returns the new value. After a conflict, the client reads the key
     * and calls {@code change} again, so {@code change} should have no side effects.
     *
     * @param change receives the current value (empty if the key does not exist), and returns the new value
     * @throws PalisadeException if the current value is not UTF-8 text
     * @throws UnavailableException if the cluster did not respond in time. The write may have been applied
     */
    public String update(String key, Function<Optional<String>, String> change) throws InterruptedException {
        return update(key, change, new Write());
    }

    /**
     * Updates a key as {@link #update(String, Function)} does, as part of a larger write.
     *
     * @param with the guards and changes to apply together with the update. Its timeout covers the whole call
     * @throws ConflictException if {@code key} still conflicts when the timeout expires, or a revision guard in
     *     {@code with} fails
     * @throws LostException if {@code with} requires a grant that is no longer held
     */
    public String update(String key, Function<Optional<String>, String> change, Write with)
            throws InterruptedException {
        var limit = proxies.limit().until(with.deadline());
        for (int round = 0;; round++) {
            with.checkGrants();
            var old = hub.call(() -> get(key, limit));
            if (old.isPresent() && !old.get().valueHex().isEmpty()) {
                throw new PalisadeException(
                        "cannot update " + Failure.quoted(key)
                                + " as text: the value is not UTF-8; hint: use get and write");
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

    /** Returns an object whose reads use this client, but with the given consistency. */
    public Reads reads(Consistency consistency) {
        return new Reads(sessions, consistency);
    }

    /**
     * Opens a feed that returns a map of the lasting and ephemeral keys with a prefix, first for the current state and
     * then after each change. A slow reader skips to the newest state. If all keys with the prefix are in one
     * shard, a map never shows only part of a write.
     */
    public Feed<SortedMap<String, String>> follow(String prefix) {
        return new Feed<>(proxies, "prefix", prefix, "", new Inbox.Members());
    }

    /**
     * Opens a feed of events for the locks, keys and notes with a prefix. The feed reports the current state, and then
     * every change. After a broken connection, the events of the last revision may be repeated.
     */
    public Feed<Event> watch(String prefix) {
        return watch(prefix, "");
    }

    /**
     * Opens a feed as {@link #watch(String)} does, but resumes after a cursor.
     *
     * @param cursor the {@link Event#cursor} of the last event that you handled, or empty to start with the current
     *     state
     */
    public Feed<Event> watch(String prefix, String cursor) {
        return new Feed<>(proxies, "prefix", prefix, Objects.requireNonNull(cursor), new Inbox.Events());
    }

    /** Opens a feed as {@link #watch(String, String)} does, for exactly one key. */
    public Feed<Event> watchKey(String key, String cursor) {
        return new Feed<>(proxies, "key", key, Objects.requireNonNull(cursor), new Inbox.Events());
    }

    /**
     * Closes the client. Release your locks first, because a close never frees a key whose work may still be running.
     *
     * <p>Open locks and jobs get a {@linkplain Builder#closeGrace grace} to finish, in which the client works as usual,
     * except that no job starts. When they have ended, or the grace is over, the client gives the <em>signal</em>: all
     * holds turn invalid, waits and feeds fail, and the work of candidates is interrupted. Work can still write, but a
     * lock or a job that ends after the signal throws {@link LostException}, and such a job runs again.
     *
     * <p>If a lock, a job or a leadership is still open 5 s after the grace, the client warns, stops renewing, and
     * returns. The keys stay held until the last of them ends or their sessions expire. This method does not wait for
     * what the calling thread itself holds, and the closing then continues in the background.
     *
     * <p>An interrupt does not end this call. Afterward, the client's other methods throw
     * {@link IllegalStateException}.
     *
     * @throws UnavailableException if the cluster could not be notified. The keys are then freed when the session
     *     expires
     */
    @Override
    public void close() {
        closing.close(Closing.STOP_TIME);
    }

    /** A builder for the settings of a {@link Client}, returned by {@link Client#builder}. */
    public static final class Builder {
        /** Is told of each client that this builder creates. */
        Consumer<Client> onBuild = client -> { };

        private final Map<String, String> environment;
        private String url;
        private String clusterId;
        private Duration ttl;
        private Duration closeGrace;
        private String owner;
        private String token;
        private Path tokenFile;
        private Path authorities;
        private SSLContext sslContext;
        private Boolean isTied;
        private System.Logger logger;
        private Telemetry telemetry;

        Builder(Map<String, String> environment) {
            this.environment = environment;
        }

        /**
         * Sets the URLs of one or more proxies or nodes, separated by commas. Each URL has the form
         * {@code http://HOST:PORT}, {@code https://HOST:PORT} or {@code unix:/PATH}. An HTTP or HTTPS URL can end with
         * a path prefix. The default is {@code PALISADE_URL}, or else the addresses of {@code palisade dev}.
         */
        public Builder url(String urls) {
            url = urls;
            return this;
        }

        /**
         * Restricts the client to the cluster with this ID. The default is {@code PALISADE_CLUSTER_ID}, or else the
         * first cluster that responds.
         */
        public Builder clusterId(String id) {
            clusterId = id;
            return this;
        }

        /**
         * Sets how long the session, and therefore each lock, lasts after the last renewal. The default is 30 s.
         * The cluster refuses a TTL above its limit {@code ttl-max}, which is 5 minutes by default.
         *
         * @throws IllegalArgumentException unless the TTL is between 500 ms and 1 h
         */
        public Builder ttl(Duration span) {
            if (span.compareTo(Duration.ofMillis(500)) < 0 || span.compareTo(Duration.ofHours(1)) > 0) {
                throw new IllegalArgumentException("the TTL must be between 500 ms and 1 h, not " + span);
            }
            ttl = span;
            return this;
        }

        /**
         * Sets how long {@link Client#close} lets locks and jobs finish before it stops them. The default is 5 s.
         *
         * @throws IllegalArgumentException if the duration is negative
         */
        public Builder closeGrace(Duration span) {
            closeGrace = Clock.notNegative(span, "the close grace");
            return this;
        }

        /** Sets the name that other clients see for this client. The default is {@code HOST:PID}. */
        public Builder owner(String name) {
            Json.members("owner", name);
            owner = name;
            return this;
        }

        /** Sets a bearer token for authentication. This token takes precedence over a token file. */
        public Builder token(String bearer) {
            token = bearer;
            return this;
        }

        /**
         * Sets a file that contains the bearer token. The client reads the file again when it changes. The default is
         * {@code PALISADE_TOKEN_FILE}. Without a file, the client uses the token in {@code PALISADE_TOKEN}.
         */
        public Builder tokenFile(Path file) {
            tokenFile = file;
            return this;
        }

        /**
         * Sets a CA file in PEM format for HTTPS URLs. The client reads the file again when it changes. The default is
         * {@code PALISADE_AUTHORITIES}, or else the JVM's CAs.
         */
        public Builder authorities(Path file) {
            authorities = file;
            return this;
        }

        /**
         * Sets the TLS context for HTTPS URLs, for example to use your own trust store or a client certificate. The
         * context takes precedence over a CA file.
         */
        public Builder sslContext(SSLContext context) {
            sslContext = context;
            return this;
        }

        /**
         * Sets whether the client's locks and ephemeral keys are freed as soon as this process ends, instead of after
         * the TTL. A tied client needs the {@code unix:} URL of a proxy on this host. The default is false.
         */
        public Builder tied(boolean tied) {
            isTied = tied;
            return this;
        }

        /** Sets the logger. The default is the {@link System.Logger} named {@code palisade}. */
        public Builder logger(System.Logger output) {
            logger = output;
            return this;
        }

        /**
         * Sets where waits and holds are reported. The default is OpenTelemetry's global instance, from the time when
         * the application or the Java agent has set it.
         */
        public Builder telemetry(Telemetry output) {
            telemetry = output;
            return this;
        }

        /**
         * Copies the other builder's settings that this builder lacks. A framework can use this method to combine its
         * configuration with an application's builder.
         *
         * @return the names of the other builder's settings that this builder overrides with a different value
         */
        public List<String> fillFrom(Builder other) {
            var overridden = new ArrayList<String>();
            url = fill("url", Credential.trim(url).isEmpty() ? null : url, other.url, overridden);
            clusterId = fill("clusterId", Credential.trim(clusterId).isEmpty() ? null : clusterId, other.clusterId,
                    overridden);
            ttl = fill("ttl", ttl, other.ttl, overridden);
            closeGrace = fill("closeGrace", closeGrace, other.closeGrace, overridden);
            owner = fill("owner", owner, other.owner, overridden);
            isTied = fill("tied", isTied, other.isTied, overridden);
            logger = fill("logger", logger, other.logger, overridden);
            telemetry = fill("telemetry", telemetry, other.telemetry, overridden);
            // Each of these two settings has two forms, and a copied form must not take precedence.
            Object secret = fill("token", token != null ? token : tokenFile,
                    other.token != null ? other.token : other.tokenFile, overridden);
            token = secret instanceof String text ? text : null;
            tokenFile = secret instanceof Path file ? file : null;
            Object trust = fill("authorities", sslContext != null ? sslContext : authorities,
                    other.sslContext != null ? other.sslContext : other.authorities, overridden);
            sslContext = trust instanceof SSLContext context ? context : null;
            authorities = trust instanceof Path file ? file : null;
            return overridden;
        }

        private static <T> T fill(String name, T own, T other, List<String> overridden) {
            if (own != null && other != null && !own.equals(other)) {
                overridden.add(name);
            }
            return own != null ? own : other;
        }

        /**
         * Creates the client. This method reads the token file and the CA file, but the client connects only on first
         * use.
         *
         * @throws IllegalArgumentException if a setting is invalid
         */
        public Client build() {
            var isolation = new Isolation(setting(url, "PALISADE_URL"), !Credential.trim(url).isEmpty(),
                    !setting(null, "PALISADE_ENDPOINTS").isEmpty());
            var hub = new Hub(logger);
            Consumer<String> warn = message -> hub.log(System.Logger.Level.WARNING, message);
            var caFile = file(authorities, "PALISADE_AUTHORITIES");
            var trusted = sslContext != null ? new Credential<>(sslContext.getSocketFactory())
                    : caFile == null ? new Credential<SSLSocketFactory>(null)
                    : new Credential<>(caFile, Credential::authorities, warn);
            var proxies = new Proxies(hub, setting(url, "PALISADE_URL"), setting(clusterId, "PALISADE_CLUSTER_ID"),
                    token(warn), trusted, isolation);
            boolean tied = Boolean.TRUE.equals(isTied);
            if (tied && proxies.sockets().isEmpty()) {
                throw new IllegalArgumentException(
                        "a tied client needs a proxy on this host; hint: add the proxy's unix:/PATH URL");
            }
            String name = owner != null ? owner : host() + ":" + ProcessHandle.current().pid();
            long lease = ttl == null ? 30 * Clock.SECOND : ttl.toMillis() * Clock.MILLISECOND;
            long grace = closeGrace == null ? 5 * Clock.SECOND : Clock.nanos(closeGrace);
            var sessions = new Sessions(proxies, lease, name, tied, setting(null, "PALISADE_HOLDING"));
            var client = new Client(sessions, grace, telemetry);
            onBuild.accept(client);
            return client;
        }

        private String setting(String given, String variable) {
            return Credential.trim(Credential.trim(given).isEmpty() ? environment.get(variable) : given);
        }

        private Path file(Path given, String variable) {
            return given != null || setting(null, variable).isEmpty() ? given : Path.of(environment.get(variable));
        }

        private Credential<String> token(Consumer<String> warn) {
            var file = token != null ? null : file(tokenFile, "PALISADE_TOKEN_FILE");
            if (file == null) {
                String text = token != null ? token : setting(null, "PALISADE_TOKEN");
                return new Credential<>(token == null && text.isEmpty() ? null : Credential.token(text));
            }
            boolean mayBeOpen = List.of("yes", "true", "on", "1").contains(setting(null, "PALISADE_OPEN_SECRETS"));
            return Credential.tokenIn(file, mayBeOpen, warn);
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
