package io.github.highwater.internal.policy;

/** What an unsuccessful attempt proves. All but UNKNOWN and QUEUED mean that it changed nothing. */
public enum Outcome {
  /** The cluster's state refuses the call, which settles all of its attempts. */
  DECIDED,
  /** Another attempt would be rejected too. */
  REJECTED,
  /** Like REJECTED, because the API key lacks a permission. */
  DENIED,
  /** A 401, although another node may accept the API key. */
  KEY_UNKNOWN,
  /** Like KEY_UNKNOWN, for an API key from a file, which may since have been replaced. */
  KEY_REFUSED,
  /** A limit of the node or of the cluster is reached. */
  BUSY,
  /** Another attempt may succeed. */
  UNAVAILABLE,
  /** The attempt may have been applied, or may yet be. */
  UNKNOWN,
  /** The wait keeps its place in the queue. */
  QUEUED
}
