package s3

import (
	"cmp"
	"context"
	"maps"
	"slices"
)

// Each resource has a pointer, an object with its mark and the key of its content, which is replaced by conditional
// writes. Those writes have no queue. An old holder with a low latency to S3 can therefore replace the pointer between
// every read and write of a slower successor. So a successor that has lost a race announces its token in fence.json,
// which every write reads anyway. An announced token counts as the resource's mark, so the old holder stops.

// maxAnnounced limits the entries of Announced in fence.json, which lists the tokens of new holders that have not yet
// managed to raise their resource's mark. It keeps fence.json within maxPointer bytes, even with the longest resource
// names.
const maxAnnounced = 16

// announce stores a new holder's token in fence.json, so that writers reject the resource's older tokens even before
// the object that holds its mark has been updated. A failure is ignored: the caller still tries to update that object,
// but the old holder's writes can then delay it.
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

// withdraw undoes announce: it removes a resource's token from fence.json, once the resource's own mark has caught up.
// reached is that mark, and a larger token stays. A failure is ignored, because the next write tries again.
func (s *Store) withdraw(ctx context.Context, resource string, reached int64) {
	_, _ = s.modify(ctx, guardKey, func(guard *pointer) bool {
		token, ok := guard.Announced[resource]
		delete(guard.Announced, resource)
		return ok && token <= reached
	})
}
