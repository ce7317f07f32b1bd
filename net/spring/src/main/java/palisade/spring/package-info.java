/**
 * Palisade for Spring: a ShedLock provider, and a lock registry and a leader initiator for Spring Integration. In
 * Spring Boot, the property {@code palisade.url} creates the client, the provider and the registry.
 */
package palisade.spring;
