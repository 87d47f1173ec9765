package httpapi

import (
	"sync"

	"github.com/hashicorp/go-hclog"
)

// maxRefusedStarts bounds the names that a node remembers and logs.
const maxRefusedStarts = 1000

// refusedStarts logs each sequence whose start a pause has refused, once. An operator learns from it which sequences
// applications start themselves, even if the recovered cluster does not know them.
type refusedStarts struct {
	mu    sync.Mutex
	names map[string]bool
}

func (r *refusedStarts) add(logger hclog.Logger, name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.names[name] || len(r.names) == maxRefusedStarts {
		return
	}
	if r.names == nil {
		r.names = map[string]bool{}
	}
	r.names[name] = true
	logger.Warn("refused to start a sequence during the pause", "sequence", name,
		"hint", "give it to highwater finish-recovery --sequence, unless the application starts it above its own data")
	if len(r.names) == maxRefusedStarts {
		logger.Warn("further sequences whose start is refused are not logged", "logged", maxRefusedStarts)
	}
}
