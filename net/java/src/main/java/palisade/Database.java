package palisade;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLRecoverableException;
import java.sql.SQLTransientException;
import java.util.List;
import javax.sql.DataSource;

/** The takeover through JDBC. Only this file uses the module java.sql, which a runtime may lack. */
final class Database {
    private static final int TIMEOUT_SECONDS = 60;
    /** The SQLSTATE classes of a database that is down, full or busy. */
    private static final List<String> OUTAGES = List.of("08", "40", "53", "55", "57");
    /** These two drivers' codes have no such SQLSTATE. */
    private static final List<Integer> SQLITE_BUSY_AND_MYSQL_LOCK_WAIT = List.of(5, 1205);

    record Pooled(DataSource pool) implements FenceAt.Target {
        @Override
        public void takeOver(Grant grant) throws SQLException {
            try (var connection = pool.getConnection()) {
                boolean wasAutomatic = connection.getAutoCommit();
                Restore restore = () -> connection.setAutoCommit(wasAutomatic);
                try (restore) {
                    connection.setAutoCommit(true);
                    send(connection, grant);
                }
            }
        }

        @Override
        public boolean mayRecover(Exception error) {
            return isSuperseded(error) || isOutage(error);
        }
    }

    record Connected(Connection connection) implements FenceAt.Target {
        @Override
        public void takeOver(Grant grant) throws SQLException {
            // JDBC cannot tell whether a transaction is open, and turning autocommit on would commit it.
            if (!connection.getAutoCommit()) {
                throw new SQLException("the connection is not in autocommit mode; hint: end its transaction and call "
                        + "setAutoCommit(true) before you take the lock, or pass a DataSource to fenceAt", "25001");
            }
            send(connection, grant);
        }

        /** Nothing opens a broken connection again. */
        @Override
        public boolean mayRecover(Exception error) {
            return isSuperseded(error) || (isOutage(error) && !state(error).startsWith("08"));
        }
    }

    /** As a resource, its failure does not hide the failure of the takeover. */
    private interface Restore extends AutoCloseable {
        @Override
        void close() throws SQLException;
    }

    private Database() {
    }

    private static void send(Connection connection, Grant grant) throws SQLException {
        String product = connection.getMetaData().getDatabaseProductName();
        switch (product) {
            case "PostgreSQL" -> execute(connection, "CALL palisade_take_over(?, ?)", grant.fence(), grant.cluster());
            case "MySQL", "MariaDB" ->
                execute(connection, "CALL palisade_take_over(?)", grant.fence() + " " + grant.cluster());
            case "SQLite" ->
                execute(connection, "INSERT INTO palisade_take_over VALUES (?, ?)", grant.fence(), grant.cluster());
            default -> throw new SQLException("the database " + Failure.quoted(product) + " is not PostgreSQL, MySQL, "
                    + "MariaDB or SQLite; hint: pass a function that takes over to fenceAt", "0A000");
        }
    }

    private static void execute(Connection connection, String sql, String... values) throws SQLException {
        try (var statement = connection.prepareStatement(sql)) {
            statement.setQueryTimeout(TIMEOUT_SECONDS);
            for (int at = 0; at < values.length; at++) {
                statement.setString(at + 1, values[at]);
            }
            statement.execute();
        }
    }

    private static String state(Throwable error) {
        return error instanceof SQLException failure && failure.getSQLState() != null ? failure.getSQLState() : "";
    }

    /** SQLite has no SQLSTATE. */
    private static boolean isSuperseded(Exception error) {
        return state(error).isEmpty() ? String.valueOf(error.getMessage()).contains("superseded")
                : state(error).equals("PF412");
    }

    static boolean isOutage(Throwable error) {
        return error instanceof SQLTransientException || error instanceof SQLRecoverableException
                || OUTAGES.stream().anyMatch(state(error)::startsWith)
                || (error instanceof SQLException failure
                        && SQLITE_BUSY_AND_MYSQL_LOCK_WAIT.contains(failure.getErrorCode()));
    }
}
