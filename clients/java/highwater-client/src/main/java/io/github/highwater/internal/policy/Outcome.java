package io.github.highwater.internal.policy;

/** What an unsuccessful attempt proves. All but UNKNOWN and QUEUED mean that it changed nothing. */
public enum Outcome {
  /** A final refusal, such as lease-held, which covers the call's earlier attempts too. */
  DECIDED,
  /** A refusal that a retry would not change, such as a bad request. */
  REJECTED,
  /** A 403: the API key lacks a permission, so a retry is useless. */
  DENIED,
  /** A 401 from one node. Another node may know the API key. */
  KEY_UNKNOWN,
  /** A 401 for an API key from a file, which may since have been replaced. */
  KEY_REFUSED,
  /** A limit of the node or of the cluster is reached. */
  BUSY,
  /** Another attempt may succeed. */
  UNAVAILABLE,
  /** The attempt may have been applied, or may yet be. */
  UNKNOWN,
  /** A waiting acquire is still in the queue, and must be resent. */
  QUEUED
}
