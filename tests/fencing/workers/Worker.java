import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Scanner;
import java.util.stream.Stream;
import palisade.Client;
import palisade.LockOptions;
import palisade.PalisadeException;

/** The Java worker of the bank storm. test_storm.py describes its input and output. */
final class Worker {
    private static final Scanner LINES = new Scanner(System.in);

    private Worker() { }

    static String say(String line) {
        System.out.println(line.replace('\n', ' '));
        return LINES.nextLine();
    }

    static Object run(Connection db, String sql, Object... values) throws SQLException {
        try (var statement = db.prepareStatement(sql)) {
            for (int at = 0; at < values.length; at++) {
                statement.setObject(at + 1, values[at]);
            }
            boolean hasRow = statement.execute() && statement.getResultSet().next();
            return hasRow ? statement.getResultSet().getObject(1) : null;
        }
    }

    private static void transfer(Client client, Connection db, String id, String from, String to) throws Exception {
        var keys = Stream.of(from, to).map(account -> "account/" + account).sorted().toList();
        db.setAutoCommit(true);
        try (var locks = client.lockAll(keys, LockOptions.resourceOf(key -> key).fenceAt(db).confined())) {
            Object[] fences = keys.stream().map(key -> locks.get(key).fence()).toArray();
            int payer = (int) run(db, "SELECT balance FROM account WHERE id = ?", from);
            int payee = (int) run(db, "SELECT balance FROM account WHERE id = ?", to);
            say("read");
            db.setAutoCommit(false);
            run(db, "SELECT palisade_admit(?), palisade_admit(?)", fences);
            for (var change : List.of(List.of(payer - 1, from), List.of(payee + 1, to))) {
                say("writing");
                run(db, "UPDATE account SET balance = ? WHERE id = ?", change.toArray());
            }
            run(db, "INSERT INTO transfer VALUES (?)", id);
            db.commit();
            say("committed");
        }
    }

    public static void main(String[] args) throws Exception {
        // Older versions of pgbouncer do not support named statements.
        try (var client = Client.builder().ttl(Duration.ofSeconds(2)).build();
                var db = DriverManager.getConnection(System.getenv("JDBC_URL") + "&prepareThreshold=0")) {
            while (true) {
                String[] order = say("ready").split(" ");
                try {
                    transfer(client, db, order[0], order[1], order[2]);
                } catch (SQLException | PalisadeException error) {
                    if (!db.getAutoCommit()) {
                        db.rollback();
                    }
                    say("failed " + error);
                }
            }
        }
    }
}
