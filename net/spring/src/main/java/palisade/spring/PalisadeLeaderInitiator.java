package palisade.spring;

import java.util.Optional;
import java.util.UUID;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationContextAware;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.context.ApplicationEventPublisherAware;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.integration.leader.Candidate;
import org.springframework.integration.leader.Context;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.leader.event.DefaultLeaderEventPublisher;
import org.springframework.integration.leader.event.LeaderEventPublisher;
import palisade.FenceAt;
import palisade.Grant;

/**
 * Elects one leader for a role. It replaces {@code LockRegistryLeaderInitiator}, and takes the same lock, so the two
 * exclude each other during a rolling deploy.
 *
 * <p>When a term ends, {@code isLeader()} becomes false, and an {@code onGranted} that still runs is interrupted. Then
 * {@code onRevoked} and the listeners of the revoked event run. The lock is released only after they have returned. No
 * failure of a callback or of the cluster stops the campaign.
 *
 * <p>When the application context closes, the lock is also kept until the context's executors and schedulers have shut
 * down, because stopping an endpoint does not wait for its messages.
 */
public final class PalisadeLeaderInitiator
        implements SmartLifecycle, DisposableBean, ApplicationEventPublisherAware, ApplicationContextAware {
    private final RegistryLock lock;
    private final Candidate candidate;
    private final Mutex mutex = new Mutex();
    private LeaderEventPublisher events;
    private volatile ApplicationContext application;
    private boolean isAutoStartup = true;
    /** The same phase as Spring's initiator has. */
    private int phase = Integer.MAX_VALUE - 1000;
    /** The latest campaign, or null before the first start. */
    private volatile Campaign campaign;

    /** Creates an initiator for the role {@code leader}, which only publishes events. */
    public PalisadeLeaderInitiator(PalisadeLockRegistry registry) {
        this(registry, new DefaultCandidate());
    }

    /** Creates an initiator for the candidate's role. */
    public PalisadeLeaderInitiator(PalisadeLockRegistry registry, Candidate candidate) {
        this(registry, candidate, null);
    }

    /**
     * Creates an initiator that takes over before each term. After a failed takeover, the initiator releases the lock,
     * logs a warning, and campaigns again.
     *
     * @param fenceAt the resources that the leader writes to, or null for none
     */
    public PalisadeLeaderInitiator(PalisadeLockRegistry registry, Candidate candidate, FenceAt fenceAt) {
        lock = registry.lockFor(candidate.getRole(), null, fenceAt);
        this.candidate = candidate;
    }

    /** Returns a context that follows all terms. A context that a callback receives stands for one term only. */
    public Context getContext() {
        return new Context() {
            @Override
            public boolean isLeader() {
                return term().isPresent();
            }

            @Override
            public void yield() {
                term().ifPresent(Context::yield);
            }

            @Override
            public String getRole() {
                return candidate.getRole();
            }
        };
    }

    /** {@return the current term's grant, which has the fencing token, or empty if this instance is not the leader} */
    public Optional<Grant> grant() {
        return term().map(term -> term.grant);
    }

    private Optional<Campaign.Term> term() {
        return Optional.ofNullable(campaign).map(Campaign::term).filter(Context::isLeader);
    }

    @Override
    public void start() {
        mutex.run(() -> {
            if (!isRunning()) {
                var publisher = events != null ? events : new DefaultLeaderEventPublisher();
                campaign = new Campaign(this, lock, candidate, publisher);
                campaign.start();
            }
        });
    }

    /** Ends the campaign, and waits at most 10 s for the revocation. A slower revocation keeps the lock meanwhile. */
    @Override
    public void stop() {
        if (campaign != null) {
            Threads.awaitAtShutdown(campaign.stop());
        }
    }

    @Override
    public void stop(Runnable callback) {
        if (campaign == null) {
            callback.run();
        } else if (isRunning() && application instanceof ConfigurableApplicationContext context && context.isClosed()
                && context.getBeanFactory() instanceof DefaultListableBeanFactory beans) {
            // This bean's own destruction can come too early, because its candidate may depend on an executor.
            String name = "palisadeLeadership-" + UUID.randomUUID();
            beans.registerDisposableBean(name, campaign::release);
            ShutdownOrder.destroyAfterExecutors(beans, name);
            campaign.revoke().thenRun(callback);
        } else {
            campaign.stop().thenRun(callback);
        }
    }

    @Override
    public void destroy() {
        if (isRunning()) {
            stop();
        }
    }

    @Override
    public boolean isRunning() {
        return campaign != null && !campaign.isStopped();
    }

    @Override
    public boolean isAutoStartup() {
        return isAutoStartup;
    }

    /** Sets whether the campaign starts with the application context. The default is true. */
    public void setAutoStartup(boolean autoStartup) {
        isAutoStartup = autoStartup;
    }

    @Override
    public int getPhase() {
        return phase;
    }

    /** Sets the lifecycle phase. */
    public void setPhase(int phase) {
        this.phase = phase;
    }

    /** Sets where the granted and revoked events go. The default is the application context. */
    public void setLeaderEventPublisher(LeaderEventPublisher publisher) {
        mutex.run(() -> events = publisher);
    }

    @Override
    public void setApplicationEventPublisher(ApplicationEventPublisher publisher) {
        mutex.run(() -> {
            if (events == null) {
                events = new DefaultLeaderEventPublisher(publisher);
            }
        });
    }

    @Override
    public void setApplicationContext(ApplicationContext context) {
        application = context;
    }
}
