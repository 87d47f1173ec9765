package io.github.highwater;

/**
 * The work of {@link Client#runOnce}.
 *
 * @param <E> the checked exception that the work throws, if any
 */
@FunctionalInterface
public interface LeasedWork<E extends Exception> {
  /** Returns once the work is complete and committed, and throws otherwise. */
  void run(Lease lease) throws E;
}
