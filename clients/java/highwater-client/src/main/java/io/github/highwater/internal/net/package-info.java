/**
 * HTTP/1.1 on one thread, the loop. Unless a class says otherwise, only that thread may use it.
 *
 * <p>The JDK's HttpClient cannot keep the client's promises: it cannot choose among a name's
 * addresses, and does not tell whether a failed request was sent.
 */
package io.github.highwater.internal.net;
