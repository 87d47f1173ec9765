package mysql

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/fence/internal/versiontest"
)

func created(statements []statement) (all []object) {
	for _, s := range statements {
		if s.creates != nil {
			all = append(all, *s.creates)
		}
	}
	return all
}

func (d dialect) currentChecksums(lockTimeout time.Duration) map[string]string {
	return checksums(created(d.schema(lockTimeout)), lockTimeout)
}

// byServer merges the changes of both servers into the form of checksumChanges.
func byServer(onMariaDB, onMySQL map[string]string) map[string]string {
	all := map[string]string{}
	for key, sum := range onMySQL {
		all[key+" on MySQL"] = sum
	}
	for key, sum := range onMariaDB {
		if other, ok := onMySQL[key]; ok && other == sum {
			delete(all, key+" on MySQL")
			all[key] = sum
		} else {
			all[key+" on MariaDB"] = sum
		}
	}
	return all
}

func TestRoutinesMatchTheirVersion(t *testing.T) {
	changes := func(d dialect) map[string]string {
		return versiontest.Changes(d.recordedChecksums(version), d.currentChecksums(DefaultLockTimeout))
	}
	versiontest.Check(t, version, checksumChanges, byServer(changes(mariaDB), changes(mySQL)))
}

func TestChecksumsDoNotDependOnTheLockTimeout(t *testing.T) {
	for _, d := range []dialect{mariaDB, mySQL} {
		want := d.currentChecksums(DefaultLockTimeout)
		for _, timeout := range []time.Duration{time.Second, 2 * time.Second, 24 * time.Hour} {
			for key := range versiontest.Changes(want, d.currentChecksums(timeout)) {
				t.Errorf("%s has another checksum with a timeout of %v, want the same; update beforeLockTimeout", key, timeout)
			}
		}
	}
}

// faulty returns the subjects of the findings for a guard of the current version on MariaDB.
func faulty(have []object, lockTimeout time.Duration) (subjects []string) {
	v := inspection{to: new(Inspection)}
	v.compare(have, mariaDB.expected(version, lockTimeout, have))
	for _, f := range v.to.Findings {
		subjects = append(subjects, f.Subject)
	}
	return subjects
}

func TestGuardStaysIntactWhenLaterVersionsChangeItsRoutines(t *testing.T) {
	original := maps.Clone(checksumChanges)
	t.Cleanup(func() { checksumChanges = original })
	checksumChanges[version+1] = map[string]string{"PROCEDURE enter": "changed", "PROCEDURE added": "new"}
	checksumChanges[version+2] = map[string]string{"PROCEDURE enter": "changed again", "PROCEDURE evict": ""}
	if got := faulty(created(mariaDB.schema(time.Minute)), time.Minute); len(got) > 0 {
		t.Errorf("an untouched guard has findings for %v, want none", got)
	}
}

func TestAnyOtherDefinitionIsReported(t *testing.T) {
	intact := created(mariaDB.schema(time.Minute))
	for i, o := range intact {
		head, body := slices.Clone(intact), slices.Clone(intact)
		head[i].head, body[i].body = "other", "BEGIN END"
		for fault, have := range map[string][]object{
			"another head": head, "another body": body, "no definition": slices.Delete(slices.Clone(intact), i, i+1),
		} {
			if got := faulty(have, time.Minute); !slices.Equal(got, []string{"fence." + o.name}) {
				t.Fatalf("with %s for %s, the guard has findings for %v, want only that object", fault, o.key(), got)
			}
		}
	}
	if got := faulty(intact, 6*time.Second); !slices.Contains(got, "fence.enter") {
		t.Errorf("routines with another timeout than the guard's have findings for %v, want fence.enter", got)
	}
	if got := faulty(created(mySQL.schema(time.Minute)), time.Minute); !slices.Contains(got, "fence.current_transaction") {
		t.Errorf("MySQL's routines on MariaDB have findings for %v, want fence.current_transaction", got)
	}
}
