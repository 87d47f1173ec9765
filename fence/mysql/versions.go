package mysql

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// expected returns the procedures and triggers that the database fence should have in the given version of the guard,
// for comparison with the actual objects in have.
//
// This program has only the checksums of a version's objects, and not their text. So an object whose checksum matches
// is copied from have. Any other object is returned without a body, which makes the comparison report it.
func (d dialect) expected(installed int, lockTimeout time.Duration, have []object) (want []object) {
	recorded, found := d.recordedChecksums(installed), checksums(have, lockTimeout)
	for _, key := range slices.Sorted(maps.Keys(recorded)) {
		kind, name, _ := strings.Cut(key, " ")
		intact := object{kind: kind, schema: "fence", name: name}
		if found[key] == recorded[key] {
			intact = have[slices.IndexFunc(have, func(o object) bool { return o.key() == key })]
		}
		want = append(want, intact)
	}
	return want
}

func (o object) key() string { return o.kind + " " + o.name }

// beforeLockTimeout matches the text that precedes {lock_timeout} in a routine of any version.
const beforeLockTimeout = `innodb_lock_wait_timeout = |IFNULL\(@fence_wait, |v_wait INT DEFAULT LEAST\(2, |` +
	`v_limit INT DEFAULT |v_limit = IF\(v_evicted, `

// checksums returns a checksum of the definition of each procedure or trigger, by its kind and name. It masks the lock
// timeout with which the objects were installed, so that one checksum fits every installation.
func checksums(all []object, lockTimeout time.Duration) map[string]string {
	timeout := regexp.MustCompile(fmt.Sprintf(`(%s)%d\b`, beforeLockTimeout, int(lockTimeout.Seconds())))
	sums := map[string]string{}
	for _, o := range all {
		definition := o.head + "\n" + timeout.ReplaceAllString(o.body, "${1}{lock_timeout}")
		sums[o.key()] = fmt.Sprintf("%x", sha256.Sum256([]byte(definition)))
	}
	return sums
}

// recordedChecksums returns the checksums of the procedures and triggers that a version of the guard installs in the
// database fence, on this kind of server. The map's keys are each object's kind and name.
func (d dialect) recordedChecksums(version int) map[string]string {
	sums, server := map[string]string{}, d("/*M! on MariaDB*//*!80000 on MySQL*/")
	for v := 1; v <= max(version, 1); v++ {
		for label, sum := range checksumChanges[v] {
			if key := strings.TrimSuffix(label, server); !strings.Contains(key, " on ") {
				sums[key] = sum
			}
		}
	}
	maps.DeleteFunc(sums, func(_, sum string) bool { return sum == "" })
	return sums
}

// firstWatchChecksums returns the checksums of the procedure and triggers with which v0.17.0 detects that a guarded
// table has lost its triggers. The map's keys are each object's kind and name.
func (d dialect) firstWatchChecksums() map[string]string {
	return firstWatch[d("/*M!MariaDB*//*!80000MySQL*/")]
}
