package palisade;

import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import javax.sql.DataSource;

/** A pool of one JDBC connection, which records the calls that have an effect. */
final class FakeDatabase {
    final List<String> calls = new CopyOnWriteArrayList<>();
    final Connection connection = fake(Connection.class);
    final DataSource pool = fake(DataSource.class);
    volatile boolean isAutomatic = true;
    /** What statements throw, or null. */
    volatile SQLException failure;

    private final String product;
    private String statement;

    FakeDatabase(String product) {
        this.product = product;
    }

    private <T> T fake(Class<T> type) {
        return type.cast(Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {type},
                (self, method, arguments) -> answer(self, method.getName(), arguments)));
    }

    private Object answer(Object self, String method, Object[] arguments) throws SQLException {
        return switch (method) {
            case "hashCode" -> System.identityHashCode(self);
            case "equals" -> self == arguments[0];
            case "getConnection" -> connection;
            case "getMetaData" -> fake(DatabaseMetaData.class);
            case "getDatabaseProductName" -> product;
            case "getAutoCommit" -> isAutomatic;
            case "setAutoCommit" -> isAutomatic = (boolean) arguments[0];
            case "prepareStatement" -> {
                statement = (String) arguments[0];
                yield fake(PreparedStatement.class);
            }
            case "setQueryTimeout" -> null;
            case "setString" -> statement = statement.replaceFirst("\\?", "'" + arguments[1] + "'");
            case "execute" -> {
                calls.add(isAutomatic ? statement : "in a transaction");
                if (failure != null) {
                    throw failure;
                }
                yield false;
            }
            case "close" -> self == connection && calls.add("close");
            default -> throw new AssertionError("unexpected call of " + method);
        };
    }
}
