/**
 * Decides when and where the attempts of a call are sent, without I/O or a clock. This is a port of
 * client/internal/policy; clients/testdata/retries.json defines it. Times are in milliseconds.
 */
package io.github.highwater.internal.policy;
