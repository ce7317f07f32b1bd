package shop.web;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.OptionalLong;
import java.util.UUID;
import java.util.concurrent.Executors;
import javax.sql.DataSource;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import palisade.Client;
import palisade.TestCluster;

/** Each test has its own cluster. All tests use the database in JDBC_URL. */
class BooksTest {
    private final DataSource database = new DriverManagerDataSource(System.getenv("JDBC_URL"));
    private final String account = UUID.randomUUID().toString();
    @AutoClose
    private TestCluster cluster;
    private Books books;

    @BeforeEach
    void startCluster() throws InterruptedException {
        cluster = TestCluster.start();
        books = new Books(cluster.client(), database, "true");
    }

    @Test
    void anAccountCannotBeOverdrawn() throws Exception {
        assertEquals(OptionalLong.of(5), books.book(account, 5));
        assertEquals(OptionalLong.empty(), books.book(account, -6));
        assertEquals(OptionalLong.of(0), books.book(account, -5));
    }

    @Test
    void aReportRunsUntilItHasSucceeded() throws Exception {
        assertThrows(IOException.class, () -> new Books(cluster.client(), database, "false").report("2026-03-01"));
        assertTrue(books.report("2026-03-01"));
        assertFalse(books.report("2026-03-01"));
    }

    @Test
    void anEntryOutlastsAnOutage() throws Exception {
        books.book(account, 1);
        cluster.interrupt();
        try (var requests = Executors.newVirtualThreadPerTaskExecutor()) {
            var request = requests.submit(() -> books.book(account, 2));
            cluster.resume();
            assertEquals(OptionalLong.of(3), request.get());
        }
    }

    @Test
    void aTestCannotUseUpProductionsReport() {
        try (var production = Client.create()) {
            assertThrows(IllegalStateException.class, () -> new Books(production, database, "true").report("day"));
        }
    }
}
