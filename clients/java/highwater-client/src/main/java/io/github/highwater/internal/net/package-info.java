/**
 * HTTP/1.1 on one thread, the loop. Unless a class says otherwise, only that thread may use it.
 *
 * <p>Java 17's HttpClient cannot keep the client's promises: it dials only a name's first address,
 * cannot be closed, does not tell whether a failed request was sent, and needs either the common
 * pool or a thread for each open request.
 */
package io.github.highwater.internal.net;
