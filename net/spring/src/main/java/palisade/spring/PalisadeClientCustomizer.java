package palisade.spring;

import palisade.Client;

/** A bean that changes the client's settings after the {@code palisade.*} properties have been applied. */
@FunctionalInterface
public interface PalisadeClientCustomizer {
    /** Changes the settings, for example to add an {@code SSLContext}. */
    void customize(Client.Builder builder);
}
