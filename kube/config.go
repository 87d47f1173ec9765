package kube

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"os"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

// Config describes a lock. Name and Client.Endpoints are required.
type Config struct {
	// Name is the same for all replicas of a controller, and is the GUARD_NAME of its guard. It is a DNS label:
	// at most 63 lower-case letters, digits and hyphens.
	Name string
	// Client says how to reach the Highwater cluster.
	Client client.Config
	// Resource is the name of the Highwater lease. The default is "controllers/" followed by Name.
	Resource string
	// Identity names this replica, and becomes the lease's holder. The default is MigrateFrom's identity, or the host
	// name with a random suffix.
	Identity string
	// Seal, if set, seals each new token in a guard outside Kubernetes, such as a database's, before this replica
	// starts to act as the leader.
	Seal fence.Sealer
	// MigrateFrom, if set, is the lock that the controller's previous version uses. The leader then holds both, so this
	// version can run next to the previous version, and next to a version that uses Highwater alone.
	MigrateFrom resourcelock.Interface
	// Unguarded runs without the guard for Kubernetes objects, so writes carry no token. This replica only checks that
	// it leads before it sends a write. A write that is delayed after that check can overwrite the next leader's
	// writes.
	Unguarded bool
}

// resolve fills in the defaults, and checks the result.
func (c Config) resolve() (Config, error) {
	if len(validation.IsDNS1123Label(c.Name)) > 0 {
		return c, fmt.Errorf("kube: Name must be 1 to 63 lower-case letters, digits and inner hyphens, not %q", c.Name)
	}
	if c.MigrateFrom != nil {
		previous := c.MigrateFrom.Identity()
		if c.Identity = cmp.Or(c.Identity, previous); c.Identity != previous {
			return c, fmt.Errorf("kube: Identity must be empty or MigrateFrom's, which is %q", previous)
		}
	}
	if c.Identity == "" {
		host, _ := os.Hostname() // an error is harmless, because the random suffix alone is unique
		c.Identity = host + "_" + rand.Text()
	}
	c.Resource = cmp.Or(c.Resource, "controllers/"+c.Name)
	if err := (lease.AcquireRequest{Resource: c.Resource, Holder: c.Identity, TTL: lease.DefaultTTL}).Check(); err != nil {
		return c, fmt.Errorf("kube: invalid Resource or Identity: %w", err)
	}
	return c, nil
}
