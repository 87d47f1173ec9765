package scenarios

import (
	"regexp"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

func TestRefusalGivesTheRestOfALockDelay(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(d driver) {
		if d.cluster == nil {
			return // the kits have no lock delays
		}
		_, err := d.cluster.admin.Acquire(d.t.Context(), lease.AcquireRequest{
			Resource: d.name(), Holder: "stalled", TTL: time.Hour, LockDelay: lease.MaxLockDelay,
		})
		must(d.t, err)
		d.revoke(d.name())
		d.get("free")
		d.start(instruction{ID: "a"})
		message := d.await("granted", "a", "error lease-held")
		if !regexp.MustCompile(`lock delay \([1-9]\S* ?s left\)`).MatchString(message) {
			d.t.Errorf("the error does not give the rest of the lock delay: %s", message)
		}
	})
}
