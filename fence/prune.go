package fence

import (
	"context"
	"iter"
	"time"

	"github.com/highwater/highwater/lease"
)

// Prune asks a SQL guard to remove old marks, and to raise its minimum mark above them, so that their resources still
// reject old tokens. The resources of live leases keep their marks. docs/guards/pruning.md lists the refusals.
type Prune struct {
	// Cluster issues all of the guard's tokens. It is a *client.Client whose API key may read every lease.
	Cluster interface {
		Floor(ctx context.Context) (lease.Floor, error)
		List(ctx context.Context, prefix string) iter.Seq2[lease.Lease, error]
		Token(ctx context.Context, token lease.Token) (lease.TokenInfo, error)
	}
	// OlderThan spares the marks that were raised more recently, by the database's clock.
	OlderThan time.Duration
	// LockTimeout is how long each of five attempts waits for open transactions, up to 24 hours. New writers can queue
	// behind that wait. Zero means one second. MariaDB and MySQL round it up to whole seconds.
	LockTimeout time.Duration
	// DryRun makes all checks and counts, and changes nothing.
	DryRun bool
	// OnlyCluster is the caller's assurance that all writers get their tokens from Cluster. Without it, the prune is
	// refused if the marks leave that in doubt.
	OnlyCluster bool
	// ReopenInserts accepts that, in a table with AllowInsert, a pruned resource takes inserts without a token again.
	ReopenInserts bool
	// Progress, if not nil, is called after each batch that was read or removed.
	Progress func(Pruned)
}

// Pruned is the progress or the result of a [Prune].
type Pruned struct {
	Marks    int64       `json:"marks"`    // how many marks were examined
	Prunable int64       `json:"prunable"` // how many marks can be removed
	Removed  int64       `json:"removed"`  // how many were removed; fewer than Prunable if writers used some meanwhile
	Least    lease.Token `json:"least"`    // the new minimum mark
	// Live counts the leased resources whose token is below Least. Each keeps its mark, or is given a mark.
	Live int `json:"live"`
}
