//go:build slow

package java

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/test/clients/internal/blocktest"
)

func TestBlocksSucceedBesideEveryFenceCommand(t *testing.T) {
	endpoint := clustertest.Single(t)
	runners := map[string]*blocktest.Runner{"pooled": startBlocks(t, endpoint), "spring-jdbc": startBlocks(t, endpoint)}
	for _, db := range blocktest.CommandDatabases(t) {
		if db.Kind == "sqlite" {
			continue
		}
		helpers := map[string]blocktest.Helper{}
		for name, runner := range runners {
			helpers[name] = runner.Helper(name + " " + blocksURL(t, driversOf(t, db)[0], db))
		}
		t.Run(db.String(), func(t *testing.T) { db.CheckBesideCommands(t, helpers, endpoint) })
	}
}
