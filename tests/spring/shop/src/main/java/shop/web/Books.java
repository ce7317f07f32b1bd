package shop.web;

import java.io.IOException;
import java.time.Duration;
import java.util.OptionalLong;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.stereotype.Service;
import org.springframework.transaction.support.TransactionTemplate;
import palisade.Client;
import palisade.Grant;
import palisade.Job;
import palisade.LockOptions;

/** The customers' accounts, and the daily report. The database checks the fence of every write. */
@Service
class Books {
    private final Client palisade;
    private final DataSource pool;
    private final JdbcClient jdbc;
    private final TransactionTemplate transactions;
    private final String reportCommand;

    Books(Client palisade, DataSource pool, @Value("${shop.report-command}") String reportCommand) {
        this.palisade = palisade;
        this.pool = pool;
        this.reportCommand = reportCommand;
        jdbc = JdbcClient.create(pool);
        transactions = new TransactionTemplate(new JdbcTransactionManager(pool));
    }

    /** Returns the new balance, or nothing if it would be negative. */
    OptionalLong book(String account, int amount) throws InterruptedException {
        var options = LockOptions.resource("bank://accounts/" + account).timeout(Duration.ofSeconds(60)).fenceAt(pool);
        // The transaction begins inside the lock, so a request that waits takes no connection from the pool.
        return palisade.withLock("account/" + account, options, lock -> fenced(lock, () -> {
            long balance = amount + jdbc.sql("SELECT coalesce(sum(amount), 0) FROM entries WHERE account = ?")
                    .param(account).query(Long.class).single();
            if (balance < 0) {
                return OptionalLong.empty();
            }
            jdbc.sql("INSERT INTO entries VALUES (?, ?)").params(account, amount).update();
            return OptionalLong.of(balance);
        }));
    }

    /** Returns false if any host has already made this day's report. */
    boolean report(String day) throws IOException, InterruptedException {
        return palisade.once(Job.of("report", day).fenceAt(pool), run -> {
            int status = new ProcessBuilder(reportCommand).inheritIO().start().waitFor();
            if (status != 0) {
                throw new IOException(reportCommand + " exited with status " + status);
            }
            fenced(run, () -> jdbc.sql("INSERT INTO reports VALUES (?)").param(day).update());
        });
    }

    private <T> T fenced(Grant grant, Supplier<T> work) {
        return transactions.execute(status -> {
            jdbc.sql("SELECT palisade_admit(?)").param(grant.fence()).query().listOfRows();
            return work.get();
        });
    }
}
