// Package fencehttp rejects late writes to HTTP services.
//
//   - [Middleware] passes a request's token to the handler, which presents it to a guarded database.
//   - [Proxy] runs in front of an unmodified service and stores the marks itself.
//   - [Transport] sends a writer's token and translates rejections into the errors of package fence.
//
// A program that cannot send a header uses the proxy as its HTTP proxy, with the URL http://fence:TOKEN@HOST:PORT. Its
// requests must name the host of Config.Target.
//
// # How the proxy orders requests
//
// Config.Rules map a request to a resource. A token below the resource's mark is rejected, and an equal one is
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
// with a large number, and the token of one lease passes for that of another.
package fencehttp

// The writer's side is in transport.go, the client of the admin API in remote.go, and the middleware in middleware.go.
// They share headers.go and problem.go with the proxy, to which all other files belong. A request passes through
// request.go, authority.go, internal/gate and forward.go. What the proxy knows about S3 is in s3.go, s3_upload.go,
// internal/awschunked and internal/bulk.
