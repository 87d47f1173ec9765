package io.github.highwater.internal.policy;

/** What a call does. */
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
