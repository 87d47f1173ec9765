// Package fencehttp rejects late writes to HTTP services.
//
//   - [Middleware] passes a request's token to the handler, which presents it to a guarded database.
//   - [Proxy] runs in front of an unmodified service and stores the marks itself.
//   - [Transport] sends a writer's token and translates rejections into the errors of package fence.
//
// A program that cannot send a header uses the proxy as its HTTP proxy, with the URL http://fence:TOKEN@HOST:PORT. Its
// requests must name the host of Config.Target. With the user fence.NAME, where NAME is the lease's name in base64url
// without padding, the proxy rejects the program's writes to any other resource.
//
// # How the proxy orders requests
//
// Config.Rules map a request to a resource. A token below the resource's mark is rejected, and an equal token is
// forwarded. For a larger token the proxy
//
//  1. fsyncs the raised mark, so that older requests are rejected even after a crash;
//  2. waits for the older requests that it has forwarded;
//  3. forwards the request.
//
// In any other order, an older write could reach the service after a newer one.
//
// A request is finished only when the service's response is complete, so a client's disconnect is not propagated.
// If the connection to the service breaks or the proxy crashes, the outcome is unknown and larger tokens are blocked
// for Config.Quarantine. For that reason in-flight requests are recorded on disk before they are forwarded. With
// Config.S3, an unfinished upload needs no quarantine: the proxy cuts it off, and waits for the store's response.
//
// # Limits
//
// The proxy cannot guard requests that bypass it, or work that the service does after responding. Two proxies do not
// share marks. Tokens do not authenticate. Without Config.Authority, anyone who reaches a guard can lock out the holder
// with a large number. Nor can the guard then notice that a token belongs to another resource's lease, unless the
// request also names that lease.
package fencehttp

// The writer's side is in transport.go, the client of the admin API in remote.go, and the middleware in middleware.go.
// They share headers.go and problem.go with the proxy, to which all other files belong. A request takes these steps:
//
//  1. request.go checks it, with host.go, credentials.go, headers.go, s3.go and internal/rules, and reserves its memory.
//  2. authority.go confirms its token, and internal/gate admits it. s3_rival.go delays an S3 write while an earlier
//     upload to the same object key is stalled.
//  3. forward.go exchanges it with the service, and decides whether its outcome is known. abort.go ends it if its client
//     has been gone for Config.Quarantine, and service.go counts the response.
//  4. dial.go and the files named after it choose the connection, and resend no write that may have run.
//
// A guarded request's body of up to 64 KiB is read before step 2, and becomes a bufferedBody (body.go). Any other is
// streamed. These wrappers are then around it, from the client's side to the service's:
//
//  1. deadlineBody (body.go) fails a read if the client stalls, and records whether the body was complete. A request
//     without a token has an endingBody (duplex.go) instead, which only records that.
//  2. pausableBody (s3_pause.go) replaces that deadline for an S3 upload, even a small one, with limits that apply only
//     while something needs the upload to end.
//  3. upload (s3_upload.go) holds back the last byte of an S3 upload, and cuts the upload off if its client is gone.
//  4. watchedBody (service.go) notes each read by the service, so that a service that still reads is not reported
//     as hanging.
//  5. detachedBody (body_detached.go) lets the request to the service end while a read from a silent client is still
//     blocked.
//  6. trailerFilter (body.go) forwards only the announced trailers.
//
// The response passes through these wrappers, from the service's side to the client's:
//
//  1. drainingWriter (body.go) lets a guarded response be read to its end after its client has left.
//  2. closingWriter (duplex.go) ends the client's connection if the response precedes the end of the body.
//  3. metadataWriter (s3.go) spells the names of S3's metadata in lower case.
//
// A change to any of this needs a row in the table of test/guards/fencehttp/conversations.
