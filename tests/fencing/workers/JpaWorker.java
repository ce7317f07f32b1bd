import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import com.zaxxer.hikari.HikariDataSource;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import jakarta.persistence.PersistenceException;
import java.time.Duration;
import java.util.List;
import java.util.stream.Stream;
import org.hibernate.Session;
import org.hibernate.cfg.Configuration;
import org.slf4j.LoggerFactory;
import palisade.Client;
import palisade.LockOptions;
import palisade.PalisadeException;

/** The Hibernate worker of the bank storm. test_storm.py describes its input and output. */
record JpaWorker(Client client, HikariDataSource pool, EntityManagerFactory factory) {
    private static final String URL = System.getenv("JDBC_URL");
    private static final boolean ON_MYSQL = URL.startsWith("jdbc:mariadb");

    @Entity(name = "account")
    static class Account {
        @Id String id;
        int balance;
    }

    @Entity(name = "transfer")
    static class Transfer {
        @Id String id;
    }

    private static void run(EntityManager entities, String sql, Object... values) {
        entities.unwrap(Session.class).doWork(db -> Worker.run(db, sql, values));
    }

    private static void admit(EntityManager entities, List<String> fences) {
        if (ON_MYSQL) {
            run(entities, "SET @palisade_fence = ?", String.join("\n", fences));
        } else {
            run(entities, "SELECT palisade_admit(?), palisade_admit(?)", fences.toArray());
        }
    }

    private void move(EntityManager entities, List<String> fences, String id, String from, String to) {
        var payer = entities.find(Account.class, from);
        var payee = entities.find(Account.class, to);
        Worker.say("read");
        try {
            admit(entities, fences);
            payer.balance--;
            entities.flush();
            Worker.say("writing");
            payee.balance++;
            var transfer = new Transfer();
            transfer.id = id;
            entities.persist(transfer);
            entities.flush();
            Worker.say("writing");
        } finally {
            if (ON_MYSQL) {
                run(entities, "SET @palisade_fence = NULL");
            }
        }
    }

    private void transfer(String id, String from, String to) throws Exception {
        var keys = Stream.of(from, to).map(account -> "account/" + account).sorted().toList();
        try (var locks = client.lockAll(keys, LockOptions.resourceOf(key -> key).fenceAt(pool).confined());
                var entities = factory.createEntityManager()) {
            var fences = keys.stream().map(key -> locks.get(key).fence()).toList();
            var transaction = entities.getTransaction();
            transaction.begin();
            try {
                move(entities, fences, id, from, to);
                transaction.commit();
            } finally {
                if (transaction.isActive()) {
                    transaction.rollback();
                }
            }
            Worker.say("committed");
        }
    }

    public static void main(String[] args) throws Exception {
        // The log would go to stdout, which the storm reads.
        ((Logger) LoggerFactory.getLogger(Logger.ROOT_LOGGER_NAME)).setLevel(Level.OFF);
        var pool = new HikariDataSource();
        pool.setJdbcUrl(URL);
        pool.setMaximumPoolSize(3);
        var settings = new Configuration().addAnnotatedClass(Account.class).addAnnotatedClass(Transfer.class);
        settings.getProperties().put("jakarta.persistence.nonJtaDataSource", pool);
        var factory = settings.buildSessionFactory();
        var worker = new JpaWorker(Client.builder().ttl(Duration.ofSeconds(2)).build(), pool, factory);
        while (true) {
            String[] order = Worker.say("ready").split(" ");
            try {
                worker.transfer(order[0], order[1], order[2]);
            } catch (PersistenceException | PalisadeException error) {
                Worker.say("failed " + error);
            }
        }
    }
}
