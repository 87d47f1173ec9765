package store

import (
	"errors"
	"time"

	bolt "go.etcd.io/bbolt"
)

// IsNew reports whether Open created the state.
func (s *Store) IsNew() bool { return s.created }

// LastRun is what the state says about earlier proxies.
type LastRun struct {
	// Stopped is when the last proxy called RecordStop. Without such a record, it is a time in the distant past.
	Stopped time.Time
	// Unsettled reports whether the service may still be running requests that earlier proxies have forwarded.
	// OtherRules reports whether those proxies had different rules from the proxy that is starting.
	Unsettled, OtherRules bool
}

// Start saves that a proxy is about to forward requests under these rules, and returns what the state says about
// earlier proxies. settledAt is the time by which the requests of earlier proxies will have finished.
//
// Start deletes the time that RecordStop has saved. Otherwise the state after a crash, or in a backup of the running
// proxy, would look like an orderly stop. If that time is corrupt or cannot be deleted, Start reports no orderly stop.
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
