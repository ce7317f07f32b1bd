package shop.web;

import java.io.IOException;
import java.sql.SQLException;
import java.util.Map;
import org.springframework.http.HttpStatus;
import org.springframework.jdbc.UncategorizedSQLException;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;
import palisade.BusyException;
import palisade.LostException;
import palisade.TakeoverException;
import palisade.UnavailableException;

@RestController
class Routes {
    private final Books books;

    Routes(Books books) {
        this.books = books;
    }

    @GetMapping("/health")
    void health() {
    }

    @PostMapping("/accounts/{account}/entries")
    Map<String, Long> book(@PathVariable String account, @RequestParam int amount) throws InterruptedException {
        return Map.of("balance",
                books.book(account, amount).orElseThrow(() -> new ResponseStatusException(HttpStatus.CONFLICT)));
    }

    /** Cron calls this on every host. */
    @PostMapping("/reports/{day}")
    Map<String, Boolean> report(@PathVariable String day) throws IOException, InterruptedException {
        return Map.of("ran", books.report(day));
    }

    @ExceptionHandler({BusyException.class, UnavailableException.class, LostException.class, TakeoverException.class})
    @ResponseStatus(HttpStatus.SERVICE_UNAVAILABLE)
    void unavailable() {
    }

    /** The database can learn of a loss before the client does. */
    @ExceptionHandler
    @ResponseStatus(HttpStatus.SERVICE_UNAVAILABLE)
    void superseded(UncategorizedSQLException failure) {
        if (!(failure.getCause() instanceof SQLException cause && "PF412".equals(cause.getSQLState()))) {
            throw failure;
        }
    }
}
