/**
 * The client's implementation. Nothing in this package or below it is a supported API.
 *
 * <p>A caller's thread runs DefaultClient and Hold, and blocks in Callers. Requests pass to the
 * loop, which runs the Sender, Renewer and Releaser without locks. The application's callbacks run
 * on workers. Times are in milliseconds.
 */
package io.github.highwater.internal;
