package scenarios

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// The functions that take a driver are scenarios of TestClientsAndKitsBehaveAlike.

// reserve reserves the test's name for the holder "request", and returns the token.
func (d driver) reserve(i instruction) (token int64) {
	d.t.Helper()
	i.Op, i.Name, i.Holder = "reserve", d.name(), "request"
	fmt.Sscan(d.expect(i, "held"), &token)
	return token
}

func (d driver) release(token int64) {
	d.t.Helper()
	d.expect(instruction{Op: "release", Name: d.name(), Token: token}, "released")
}

// grantedAbove waits for a hold to begin, whose token must exceed an earlier one.
func (d driver) grantedAbove(id string, earlier int64) int64 {
	d.t.Helper()
	token := d.granted(id)
	if token <= earlier {
		d.t.Errorf("%s has token %d, want one above %d", id, token, earlier)
	}
	return token
}

// awaitQueue returns once a refusal shows that the test's name has that many waiters.
func (d driver) awaitQueue(length int) {
	testkit.Until(d.t, "the waits to be queued", func() bool {
		d.start(instruction{ID: "probe"})
		d.await("granted", "probe", "error lease-held")
		return queueLength(d.perform(instruction{Op: "problem"})) == length
	})
}

func jobReplacesItsReservation(d driver) {
	reserved := d.reserve(instruction{Metadata: []byte(`{"job":7}`)})
	d.get(fmt.Sprintf(`held %d request {"job":7}`, reserved))
	click := instruction{Op: "reserve", Name: d.name(), Holder: "second click"}
	if message := d.expect(click, "error lease-held"); !strings.Contains(message, "request") {
		d.t.Errorf("the error does not name the holder: %s", message)
	}
	d.start(instruction{ID: "invalid", Token: reserved, Metadata: fmt.Appendf(nil, `{"a":"%4096s"}`, "")})
	d.await("granted", "invalid", "error bad-request")
	d.get(fmt.Sprint("held ", reserved))

	d.start(instruction{ID: "first", Token: reserved, WaitMS: -1})
	first := d.grantedAbove("first", reserved)
	d.start(instruction{ID: "second", Token: reserved})
	if message := d.await("granted", "second", "error lease-held"); !strings.Contains(message, "first") {
		d.t.Errorf("the error does not name the holder: %s", message)
	}
	d.release(reserved)
	d.get(fmt.Sprintf("held %d first null", first))

	d.start(instruction{ID: "patient", Token: reserved, WaitMS: -1})
	d.awaitQueue(1)
	d.await("leave", "first", "done")
	d.grantedAbove("patient", first)
	d.await("leave", "patient", "done")
	d.get("free")
}

func jobOutlivesItsReservation(d driver) {
	released := d.reserve(instruction{})
	d.expect(instruction{Op: "release", Name: d.name() + "/other", Token: released}, "error")
	d.release(released)
	d.release(released)
	d.get("free")
	revoked := d.reserve(instruction{})
	d.revoke(d.name())
	d.release(revoked)
	for _, token := range []int64{released, revoked, 999_999_999_999_999} {
		d.start(instruction{ID: "a", Token: token})
		d.grantedAbove("a", revoked)
		d.await("leave", "a", "done")
	}
}

func waiterPrecedesAReservedJob(d driver) {
	reserved := d.reserve(instruction{})
	d.start(instruction{ID: "waiter", WaitMS: -1})
	d.awaitQueue(1)
	d.start(instruction{ID: "job", Token: reserved})
	d.await("granted", "job", "error lease-held")
	d.grantedAbove("waiter", reserved)
	d.await("leave", "waiter", "done")
}

var maxHoldOption = regexp.MustCompile(`(?i)max_?hold`)

func holdEndsAtItsLimit(d driver) {
	d.start(instruction{ID: "a", MaxHoldMS: 500})
	token := d.granted("a")
	d.await("lost", "a", "lost")
	d.await("progress", "a", "progressed") // too late
	if message := d.await("leave", "a", "error lease-lost"); !maxHoldOption.MatchString(message) {
		d.t.Errorf("the error does not name the limit: %s", message)
	}
	d.start(instruction{ID: "b", MaxHoldMS: 48 * 3_600_000})
	d.grantedAbove("b", token)
	d.await("leave", "b", "done")
}

func jobNamesItsReservationsMinHold(d driver) {
	earlier := d.reserve(instruction{})
	d.release(earlier)
	d.start(instruction{ID: "reservation", MinHoldMS: 3_600_000}) // as from highwater acquire --min-hold
	reserved := d.granted("reservation")
	d.await("leave", "reservation", "done")
	for _, wait := range []int64{0, 50} {
		d.start(instruction{ID: "job", Token: reserved, WaitMS: wait})
		if message := d.await("granted", "job", "error bad-request"); !strings.Contains(message, "minimum hold") {
			d.t.Errorf("the error does not name the cause: %s", message)
		}
	}
	d.start(instruction{ID: "duplicate", Token: earlier}) // a later grant has had this period
	d.await("granted", "duplicate", "error lease-held")
}

func TestProgressRestartsTheLimit(t *testing.T) {
	takesSeconds(t)
	eachDriver(t, func(d driver) {
		const limit = 3 * time.Second
		d.start(instruction{ID: "unlimited"})
		d.await("progress", "unlimited", "progressed")
		d.await("leave", "unlimited", "done")

		d.start(instruction{ID: "a", MaxHoldMS: limit.Milliseconds()})
		d.granted("a")
		var latest time.Time
		for granted := time.Now(); latest.Sub(granted) < limit/2; time.Sleep(limit / 30) {
			latest = time.Now()
			d.await("progress", "a", "progressed")
		}
		d.await("lost", "a", "lost")
		if took := time.Since(latest); took < limit {
			d.t.Errorf("the lease was lost %v after the latest progress, want %v", took, limit)
		}
		d.await("leave", "a", "error lease-lost")
	})
}

// The node's TTL runs from before its response. A client that counted from the response would overlap the next holder.
func TestReplacementWhoseResponseIsLateIsNotUsed(t *testing.T) {
	takesSeconds(t)
	eachRealDriver(t, startCluster(t, 1), patience, "", func(d driver, fault *fault) {
		reserved := d.reserve(instruction{})
		applied, overtaken := make(chan struct{}), make(chan struct{})
		var once sync.Once
		fault.Store(new(func(r *http.Request) error {
			first := false
			once.Do(func() { first = true; close(applied) })
			<-overtaken
			if !first { // a hedge must not precede the response under test
				select {
				case <-r.Context().Done():
				case <-time.After(time.Second):
				}
			}
			return nil
		}))
		d.start(instruction{ID: "job", Token: reserved, TTLMS: 1000})
		<-applied
		_, err := d.cluster.admin.Acquire(d.t.Context(), lease.AcquireRequest{Resource: d.name(), Holder: "next", Wait: patience})
		close(overtaken)
		must(d.t, err)
		d.await("granted", "job", "error no-leader")
	})
}

// A queue drops a job after bad-request, and retries it after lease-held.
func TestJobIsRetriedIfAnotherMinHoldEndsBeforeItIsExplained(t *testing.T) {
	eachRealDriver(t, startCluster(t, 1), patience, "", func(d driver, fault *fault) {
		reserved := d.reserve(instruction{})
		d.release(reserved)
		d.start(instruction{ID: "other", MinHoldMS: 3_600_000})
		d.granted("other")
		d.await("leave", "other", "done")
		var once sync.Once
		fault.Store(new(func(r *http.Request) error {
			if strings.HasSuffix(r.URL.Path, "/batch") { // the node has refused the job
				once.Do(func() { d.revoke(d.name()) })
			}
			return nil
		}))
		d.start(instruction{ID: "job", Token: reserved})
		d.await("granted", "job", "error lease-held")
	})
}
