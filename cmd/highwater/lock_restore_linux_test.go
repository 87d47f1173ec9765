package main

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// restoreCase has a node of its own, because a restore affects every lease.
func restoreCase(t *testing.T) *lockCase {
	testkit.SkipIfShort(t, "restores a backup")
	t.Parallel()
	return newLockCase(t, startSingle(t))
}

func (c *lockCase) restore() {
	c.Helper()
	c.exits(c.sh("highwater snapshot save backup && highwater snapshot restore backup --yes"), 0)
}

func TestLockReplacesAReservationAfterARestore(t *testing.T) {
	c := restoreCase(t)
	c.exits(c.sh("highwater acquire $NAME --ttl 1h >reserved"), 0)
	c.restore()
	c.exits(c.sh("highwater get $NAME >get && highwater list >list && highwater token $(cat reserved) >token"), 0)
	c.matches("get", `Z  \(restored: cannot be renewed\)\n$`)
	c.matches("list", `Z  \(restored: cannot be renewed\)\n$`)
	c.matches("token", `: current, .*from before a restore, so it cannot be renewed\n$`)
	c.exits(c.sh("highwater get $NAME --json >get && highwater token $(cat reserved) --json >token"), 0)
	c.matches("get", `"restored":true`)
	c.matches("token", `"restored":true`)
	c.exits(c.sh("highwater lock $NAME --replacing $(cat reserved) -c 'exit 3'"), 3)
}

func TestLockReleasesItsLeaseAfterARestore(t *testing.T) {
	c := restoreCase(t)
	c.write("job", "echo $FENCING_TOKEN >granted; ./await never")
	job := c.sh("exec highwater lock $NAME --ttl 6s ./job")
	c.await("granted")
	c.restore()
	c.exits(job, exitLost)
	c.exits(c.sh("highwater token $(cat granted) >token"), 0)
	c.matches("token", ": released, ")
}

func TestLockOnceSkipsASuccessAfterARestore(t *testing.T) {
	c := restoreCase(t)
	c.exits(c.sh(onceLock+"--keep 1h true"), 0)
	c.restore()
	if record := c.record(); !record.Restored {
		c.Errorf("the record is %+v, want a restored lease", record)
	}
	c.exits(c.sh("highwater snapshot save next >saved"), 0)
	c.matches("saved", "leases 1,")
	c.exits(c.sh(onceLock+"--keep 48h --quiet false 2>quiet"), 0)
	c.matches("quiet", "^$")
	c.exits(c.sh(onceLock+"--keep 48h false 2>notes"), 0)
	c.matches("notes", "could not renew the record")
	c.exits(c.sh(onceLock+"--once tomorrow -c 'exit 3'"), 3)
	c.exits(c.sh("highwater revoke $NAME/.done/today && "+onceLock+"-c 'exit 3'"), 3)
}
