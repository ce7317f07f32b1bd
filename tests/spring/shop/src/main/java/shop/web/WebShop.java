package shop.web;

import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.builder.SpringApplicationBuilder;

/** The shop's web service. On SIGTERM, Spring finishes the open requests, closes the client, and flushes telemetry. */
@SpringBootApplication
public class WebShop {
    public static void main(String[] args) {
        new SpringApplicationBuilder(WebShop.class).properties("spring.config.name=web").run(args);
    }
}
