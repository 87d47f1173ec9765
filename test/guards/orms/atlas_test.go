package orms

import (
	"context"
	"errors"
	"strings"
	"testing"

	"ariga.io/atlas/sql/migrate"
	atlas "ariga.io/atlas/sql/postgres"
	"ariga.io/atlas/sql/schema"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
)

// oneSchema cleans up as Atlas does when the dev URL has search_path=public.
type oneSchema struct{ *atlas.Driver }

func (d oneSchema) Snapshot(ctx context.Context) (migrate.RestoreFunc, error) {
	empty, err := d.InspectSchema(ctx, "public", nil)
	return d.SchemaRestoreFunc(empty), err
}

// CheckClean ignores the other schemas.
func (oneSchema) CheckClean(context.Context, *migrate.TableIdent) error { return nil }

func TestAtlasReplaysTheScriptWithoutATransaction(t *testing.T) {
	script, err := postgres.Plan(postgres.InstallOptions{Table: "invoices", Resource: resource, NoTransaction: true})
	must(t, err)
	dir := &migrate.MemDir{}
	must(t, dir.WriteFile("1_invoices.sql", []byte("CREATE TABLE invoices (id int); INSERT INTO invoices VALUES (1);")))
	must(t, dir.WriteFile("2_guard.sql", []byte(script)))
	sum, err := dir.Checksum()
	must(t, err)
	must(t, migrate.WriteSumFile(dir, sum))
	_, err = pg.Connect(t, "postgres", "postgres").Exec(t.Context(), "CREATE ROLE atlas LOGIN")
	must(t, err)
	for _, c := range []struct {
		role      string
		oneSchema bool
		refusal   string
	}{{"postgres", false, ""}, {"atlas", false, ""}, {"atlas", true, ""}, {"postgres", true, "TF006"}} {
		name := pg.Database(t, "")
		_, err := pg.Connect(t, "postgres", name).Exec(t.Context(),
			"ALTER DATABASE "+name+" OWNER TO atlas; ALTER SCHEMA public OWNER TO atlas")
		must(t, err)
		db := pg.Open(t, c.role, name)
		driver, err := atlas.Open(db)
		must(t, err)
		if c.oneSchema {
			driver = oneSchema{driver.(*atlas.Driver)}
		}
		executor, err := migrate.NewExecutor(driver, dir, migrate.NopRevisionReadWriter{})
		must(t, err)
		replay := func() error {
			_, err := executor.Replay(t.Context(), migrate.StateReaderFunc(func(ctx context.Context) (*schema.Realm, error) {
				if _, err := db.ExecContext(ctx, "DELETE FROM invoices"); !errors.Is(fence.Translate(err), fence.ErrNoToken) {
					t.Errorf("%+v: a write without a token: %v, want ErrNoToken", c, err)
				}
				return driver.InspectRealm(ctx, nil)
			}))
			return err
		}
		if err = replay(); err == nil {
			err = replay() // on what the first has left
		}
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%+v: Replay: %.300v, want the refusal %q", c, err, c.refusal)
		}
	}
}
