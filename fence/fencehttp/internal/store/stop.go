package store

import (
	"errors"
	"time"

	bolt "go.etcd.io/bbolt"
)

// IsNew reports whether Open created the proxy's state file, rather than finding one.
func (s *Store) IsNew() bool { return s.created }

// LastRun is what the state file says about the proxy processes that have used it before.
type LastRun struct {
	// Stopped is when the last proxy called RecordStop. Without such a record, it is a time in the distant past.
	Stopped time.Time
	// Unsettled reports whether the service behind the proxy may still be running requests that earlier proxy processes
	// have forwarded. OtherRules reports whether, in addition, those processes had different rules from the one that is
	// starting.
	Unsettled, OtherRules bool
}

// Start records in the state file that a proxy is about to forward requests under these rules. It returns what the file
// says about earlier proxy processes. settledAt is the time by which their requests will have finished.
//
// Start deletes the time of the last orderly stop, which RecordStop has saved. Otherwise a later crash, or a backup of
// the running proxy, would look like an orderly stop. If that time is corrupt or cannot be deleted, Start reports no
// orderly stop.
func (s *Store) Start(rules string, settledAt time.Time) (last LastRun) {
	var stopped int64
	// Read in a transaction of its own, so that the result is available even if the update below fails on a full disk.
	_ = s.db.View(func(tx *bolt.Tx) error {
		var stoppedWith string
		stopped, stoppedWith, _ = get(tx.Bucket(settingsBucket), stopKey)
		mixedUntil, earlier, err := get(tx.Bucket(settingsBucket), runningKey)
		if inFlight, _ := tx.Bucket(inFlightBucket).Cursor().First(); earlier == "" && inFlight != nil {
			earlier = stoppedWith // v0.13.0 wrote no runningKey, so take its rules from stopKey
		}
		last.Unsettled = earlier != "" || err != nil
		last.OtherRules = last.Unsettled && (earlier != rules || time.Now().UnixMilli() < mixedUntil)
		return nil
	})
	var mixedUntil int64
	if last.OtherRules {
		mixedUntil = settledAt.UnixMilli()
	}
	err := s.update(func(tx *bolt.Tx) error {
		settings := tx.Bucket(settingsBucket)
		return errors.Join(settings.Delete([]byte(stopKey)), put(settings, runningKey, mixedUntil, rules))
	})
	if err == nil {
		last.Stopped = time.UnixMilli(stopped)
	}
	return last
}

// RecordStop records that a proxy with these rules is stopping in an orderly way.
func (s *Store) RecordStop(rules string) error {
	return s.update(func(tx *bolt.Tx) error {
		return put(tx.Bucket(settingsBucket), stopKey, time.Now().UnixMilli(), rules)
	})
}

// RecordSettled records that the service has finished the requests of this proxy and of all earlier proxies.
func (s *Store) RecordSettled() error {
	return s.update(func(tx *bolt.Tx) error { return tx.Bucket(settingsBucket).Delete([]byte(runningKey)) })
}
