/**
 * The client's implementation. Nothing in this package or below it is a supported API.
 *
 * <p>The application's threads run DefaultClient and Hold, and the class Callers blocks them while
 * they wait. Requests pass to the Loop, the client's one thread for sockets and timers. That thread
 * runs the Sender, Renewer and Releaser, which therefore need no locks. The application's callbacks
 * run on worker threads. Times are in milliseconds.
 */
package io.github.highwater.internal;
