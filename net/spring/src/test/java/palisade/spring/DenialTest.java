package palisade.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.regex.Pattern;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.dao.CannotAcquireLockException;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import palisade.Client;
import palisade.RefusedException;
import palisade.UnavailableException;

/** Has its own node, because an access policy applies to the whole cluster. */
final class DenialTest extends NodeTest {
    @TempDir
    static Path folder;
    private static Process node;
    private static String url;
    private static String endpoints;

    private final Client.Builder builder = cluster.builder().url(url).ttl(Duration.ofMinutes(2));

    private static Process palisade(String... arguments) throws IOException {
        var command = new ProcessBuilder(System.getenv().getOrDefault("PALISADE_BIN", "palisade"));
        command.command().addAll(List.of(arguments));
        command.environment().keySet().removeIf(name -> name.startsWith("PALISADE_"));
        return command.redirectError(ProcessBuilder.Redirect.INHERIT).start();
    }

    @BeforeAll
    @Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
    static void startOwnNode() throws IOException {
        node = palisade("dev", "--temporary");
        var found = Pattern.compile("\"url\":\"(.*?)\",\"endpoints\":\"(.*?)\"").matcher(node.inputReader().readLine());
        assertTrue(found.find());
        url = found.group(1);
        endpoints = found.group(2);
    }

    @AfterAll
    static void stopOwnNode() throws IOException {
        node.getOutputStream().close();
    }

    private static void allowLocksOnlyIn(String keys) throws Exception {
        var policy = Files.writeString(folder.resolve("access.toml"), """
                [[allow]]
                who = ["anonymous"]
                may = ["read", "access"]
                keys = [""]
                [[allow]]
                who = ["anonymous"]
                may = ["lock", "put"]
                keys = ["%s"]
                """.formatted(keys));
        assertEquals(0, palisade("access", "apply", policy.toString(), "--endpoints", endpoints).waitFor());
    }

    @Test
    void springsInitiatorCausesAWarningAndLeadsOnceItIsAllowed() throws Exception {
        allowLocksOnlyIn("other/");
        var initiator = new LockRegistryLeaderInitiator(registry(builder));
        initiator.setApplicationEventPublisher(event -> { });
        closing(initiator::stop);
        initiator.start();
        until(() -> warningsWith(lockKey("leader") + "`: not_allowed") > 0);
        allowLocksOnlyIn(prefix);
        until(initiator.getContext()::isLeader);
    }

    @Test
    void aStandbyWarnsWhileAnotherInstanceStillLeads() throws Exception {
        allowLocksOnlyIn(prefix);
        registry(builder).executeLocked("leader", () -> {
            allowLocksOnlyIn("other/");
            var standby = new PalisadeLeaderInitiator(registry(builder));
            closing(standby::stop);
            standby.start();
            until(() -> warningsWith("retrying: cannot lock `" + lockKey("leader") + "`: not_allowed") > 0);
            assertTrue(closing(builder.build()).isLocked(lockKey("leader")));
            assertEquals(1, warningsWith("cannot lock"));
        });
    }

    @Test
    void aLockOrAJobThatIsRetriedIsLoggedOnce() throws Exception {
        allowLocksOnlyIn("other/");
        var lock = registry(builder).obtain("a");
        var provider = provider(closing(builder.build()));
        for (int attempt = 0; attempt < 2; attempt++) {
            assertThrows(CannotAcquireLockException.class, lock::tryLock);
            assertThrows(LockException.class, () -> provider.lock(job()));
        }
        assertEquals(1, warningsWith(lockKey("a") + "`: not_allowed"));
        assertEquals(1, warningsWith("job/job`: not_allowed"));
    }

    @Test
    void jobsRunByTheHostsClockWithAWarningIfTheClustersClockIsRefused() throws Exception {
        allowLocksOnlyIn(prefix + "job/job");
        var provider = closing(new PalisadeLockProvider(closing(builder.build()), prefix));
        var lock = provider.lock(job()).orElseThrow();
        assertTrue(provider.lock(job()).isEmpty());
        lock.unlock();
        assertEquals(1, warningsWith("use this host's clock until the job `" + prefix));
    }

    @Test
    void manyKeysDoNotFloodTheLogAndNoCauseHidesAnother() {
        var failures = new FailureLog(DenialTest.class);
        for (var failure : List.of(new UnavailableException("outage"), new RefusedException("not_allowed", "policy"),
                new RefusedException("unauthenticated", "token"))) {
            for (int key = 0; key < 100; key++) {
                failures.warn("order/" + key, failure, prefix + failure.getMessage());
            }
            assertEquals(failure instanceof RefusedException ? 5 : 1, warningsWith(prefix + failure.getMessage()));
        }
    }
}
