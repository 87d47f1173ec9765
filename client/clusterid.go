package client

import (
	"fmt"
	"log/slog"
	"sync"
)

// clusterIDs notices endpoints that belong to different clusters. It only warns, because a recovery or a rebuild
// also changes the ID.
type clusterIDs struct {
	mu         sync.Mutex
	byEndpoint map[string]string
	warned     map[[2]string]bool
}

// observe records the Highwater-Cluster header of a response. A node sends the header once it belongs to a cluster.
func (s *clusterIDs) observe(endpoint, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if id == "" || s.byEndpoint[endpoint] == id {
		return
	}
	if s.byEndpoint == nil {
		s.byEndpoint, s.warned = map[string]string{}, map[[2]string]bool{}
	}
	s.byEndpoint[endpoint] = id
	for other, otherID := range s.byEndpoint {
		if pair := [2]string{min(id, otherID), max(id, otherID)}; id != otherID && !s.warned[pair] {
			s.warned[pair] = true
			slog.Warn(fmt.Sprintf("highwater: endpoints %s and %s belong to different clusters (%q, %q); unless the "+
				"cluster was just recovered or rebuilt, a resource can have a holder in each",
				other, endpoint, otherID, id))
		}
	}
}
