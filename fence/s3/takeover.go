package s3

import (
	"cmp"
	"context"
	"maps"
	"slices"
)

// A conditional write has no queue: a holder that is close to the service can replace the pointer between every read
// and write of a distant successor. A successor that has lost a race therefore announces its token in fence.json, which
// every write reads anyway. An announced token counts as the resource's mark, so the old holder stops.

// maxAnnounced limits the tokens that new holders can announce in fence.json at one time. It keeps that object within
// maxPointer bytes, even with the longest resource names.
const maxAnnounced = 16

// announce stores a new holder's token in fence.json, so that writers reject the resource's older tokens even before
// its pointer has the new mark. A failure is ignored: the caller still competes for the pointer, only without this
// help.
func (s *Store) announce(ctx context.Context, resource string, token int64) {
	_, _ = s.modify(ctx, guardKey, func(guard *pointer) bool {
		if guard.etag == "" || guard.Announced[resource] >= token {
			return false
		}
		if guard.Announced == nil {
			guard.Announced = map[string]int64{}
		}
		// If the map is full, drop the announcement with the lowest token. That is safe, because an announcement only
		// helps a new holder to store its token as the resource's mark. No write or seal succeeds before that mark has
		// been stored.
		delete(guard.Announced, resource)
		if len(guard.Announced) >= maxAnnounced {
			delete(guard.Announced, slices.MinFunc(slices.Collect(maps.Keys(guard.Announced)), func(a, b string) int {
				return cmp.Compare(guard.Announced[a], guard.Announced[b])
			}))
		}
		guard.Announced[resource] = token
		return true
	})
}

// withdraw removes the token that a new holder has announced for a resource from fence.json, unless it exceeds reached,
// the mark that the resource's pointer now has. A failure is ignored, because the next write tries again.
func (s *Store) withdraw(ctx context.Context, resource string, reached int64) {
	_, _ = s.modify(ctx, guardKey, func(guard *pointer) bool {
		token, ok := guard.Announced[resource]
		delete(guard.Announced, resource)
		return ok && token <= reached
	})
}
