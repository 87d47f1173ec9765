// Package testhooks lets tests and package clienttest reach into packages cluster and client without adding to their APIs.
// Those packages set the functions when they are initialized.
package testhooks

import "context"

var (
	// SkipQuietPeriod makes the node of a *cluster.Config form its cluster without waiting for an existing cluster to
	// contact it. That is safe only for a node that nothing else can know.
	SkipQuietPeriod func(config any)
	// RenewNow renews everything that a *client.Client holds, so that its holders learn of any loss.
	RenewNow func(ctx context.Context, client any)
	// OpenSockets makes a *client.Client try to open a WebSocket to each endpoint now. A client normally does that only
	// when it sends many requests.
	OpenSockets func(client any)
	// MarkPooled makes a *client.Held behave as if it had been acquired from a pool, so that it reports the slot number
	// at the end of its resource's name, if there is one.
	MarkPooled func(held any)
)
