package s3

import (
	"cmp"
	"context"
	"maps"
	"slices"
)

// A conditional write has no queue: a holder that is close to the service can replace the pointer between every read
// and write of a distant successor. A successor that has lost a race therefore announces its token in the guard's
// object, which every write reads anyway. An announced token counts as the resource's mark, so the old holder stops.

// maxAnnounced keeps the guard's object below maxPointer, even with the longest names.
const maxAnnounced = 16

// announce makes the guard reject tokens below token until the resource's pointer has it. If announce fails, the caller
// only has to keep racing.
func (s *Store) announce(ctx context.Context, resource string, token int64) {
	_, _ = s.modify(ctx, guardKey, func(guard *pointer) bool {
		if guard.etag == "" || guard.Announced[resource] >= token {
			return false
		}
		if guard.Announced == nil {
			guard.Announced = map[string]int64{}
		}
		// Make room by dropping announcements. That is safe, because no write or seal has succeeded because of an
		// announcement alone.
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

// withdraw removes a resource's announcement once its pointer has at least the announced token. If withdraw fails, the
// next write tries again.
func (s *Store) withdraw(ctx context.Context, resource string, reached int64) {
	_, _ = s.modify(ctx, guardKey, func(guard *pointer) bool {
		token, ok := guard.Announced[resource]
		delete(guard.Announced, resource)
		return ok && token <= reached
	})
}
