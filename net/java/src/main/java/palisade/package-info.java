/**
 * The Java client for Palisade, with locks that have fencing tokens, leader elections, keys, notes, jobs that run once,
 * and watches. Start with {@link palisade.Client}. The client uses Palisade's HTTP API.
 *
 * <p>All types are thread-safe. An interrupt ends a blocking call, and the client releases whatever that call requested
 * in the background. If you interrupt a write, the write may have been applied.
 *
 * <p>Failures are reported as the unchecked {@link palisade.PalisadeException} and its subclasses. Epochs and revisions
 * are unsigned {@code long} values.
 */
package palisade;
