package machinetest

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// AddStoredDirectory puts into dir the directory "cluster" that a release's highwater init wrote: for n1 and n2 with
// the name highwater.example, and then for n3. The certificates and their keys are new, because the stored certificates
// expire.
func AddStoredDirectory(t testing.TB, dir, commit string) {
	t.Helper()
	stored := testbin.Stored(t, "cluster", commit, nil) // the tests of package apply record the directory
	cmd := testbin.Command(t, nil, "bash", "-ec", `cp -a "$0/cluster" .
		sed -i "s,/srv/cluster,$PWD/cluster," cluster/operator.env
		highwater init --dir "$0/fresh" n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --name highwater.example
		find cluster \( -name '*.crt' -o -name '*.key' \) -printf '%P\n' | xargs -I FILE cp "$0/fresh/FILE" cluster/FILE`, stored)
	cmd.Dir = dir
	testkit.Run(t, cmd)
}
