/**
 * A client of Palisade's HTTP API: fenced locks, elections, keys, notes, jobs that run once, and watches. Begin with
 * {@link palisade.Client}.
 *
 * <p>All types are safe for concurrent use. An interrupt ends a call that blocks, and what the call has asked for is
 * released in the background. A write that is interrupted may have been applied. Failures are subclasses of the
 * unchecked {@link palisade.PalisadeException}. Epochs and revisions are unsigned.
 */
package palisade;
