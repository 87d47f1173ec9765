// Package httpapi serves a node's HTTP API and web console. It parses and authorizes requests, and leaves every
// decision about leases to an [Authority], which package cluster implements. openapi.yaml is the contract.
//
// The package is machinery of the server. Its Go API can change in any release. Applications use package client.
//
// A route is one row in an op_*.go file, which joins a pattern, a permission and an operation. op.go has the steps
// that every request passes through.
//
// Unknown fields and query parameters, unexpected bodies and unclean paths are rejected, so a typo cannot
// silently change a request. Names in paths are percent-decoded exactly once.
//
// Every response names the node, its leader and its cluster. Errors are RFC 9457 problem details without a "token"
// field. This includes errors that net/http raises before a handler runs (see malformed.go), except 417 for an
// unsupported Expect header.
//
// Under load the handlers cost more than the batched commit behind them, so they use pooled buffers, write
// once and do not log.
package httpapi
