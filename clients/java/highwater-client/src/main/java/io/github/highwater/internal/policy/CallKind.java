package io.github.highwater.internal.policy;

/** The kinds of request that the retry policy tells apart. */
public enum CallKind {
  READ,
  /** Any write that is not a WAIT, RENEWAL or RELEASE. */
  WRITE,
  /** An acquire that may queue. */
  WAIT,
  RENEWAL,
  /** A release, or the withdrawal of an acquire. */
  RELEASE
}
