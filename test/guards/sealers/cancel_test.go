package sealers_test

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/minio/minio-go/v7"
	"github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/fencepgx"
	"github.com/highwater/highwater/fence/fenceredis"
	"github.com/highwater/highwater/fence/fencesqlite"
	mysqlguard "github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/fence/s3"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/mytest"
	"github.com/highwater/highwater/test/internal/pgtest"
	"github.com/highwater/highwater/test/internal/redistest"
)

var server *pgtest.Server

func TestMain(m *testing.M) { pgtest.Main(m, &server) }

// partitioned is a connection that loses everything from the first message that contains word, and then calls cut.
type partitioned struct {
	net.Conn
	word string
	cut  func()
	lost atomic.Bool
}

func (c *partitioned) Write(p []byte) (int, error) {
	if !c.lost.Load() && !bytes.Contains(bytes.ToLower(p), []byte(c.word)) {
		return c.Conn.Write(p)
	}
	c.lost.Store(true)
	c.cut()
	return len(p), nil
}

func partitionAt(t *testing.T, word string, cut func()) func(context.Context, string, string) (net.Conn, error) {
	return func(_ context.Context, network, address string) (net.Conn, error) {
		conn, err := net.Dial(network, address)
		if err == nil {
			context.AfterFunc(t.Context(), func() { conn.Close() })
		}
		return &partitioned{Conn: conn, word: word, cut: cut}, err
	}
}

// unguardedAt returns the settings for a database without a guard, so that a seal fails and must roll back.
func unguardedAt(t *testing.T, cut func()) *pgx.ConnConfig {
	config, err := pgx.ParseConfig(server.URL(t, "postgres", "postgres"))
	testkit.Must(t, err)
	config.DialFunc = partitionAt(t, "rollback", cut)
	return config
}

func silentServer(t *testing.T, cut func()) string {
	s := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		cut()
		<-t.Context().Done()
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// stalling returns sealers whose store stops responding, at which point they call cut.
var stalling = map[string]func(t *testing.T, cut func()) fence.Sealer{
	"PostgreSQL": func(t *testing.T, cut func()) fence.Sealer { return fence.Guard(stdlib.OpenDB(*unguardedAt(t, cut))) },
	"pgx": func(t *testing.T, cut func()) fence.Sealer {
		conn, err := pgx.ConnectConfig(t.Context(), unguardedAt(t, cut))
		testkit.Must(t, err)
		return fencepgx.Guard(conn)
	},
	"MySQL": func(t *testing.T, cut func()) fence.Sealer {
		server := mytest.Start(t)
		admin := server.Open(t, "root", server.Database(t))
		_, err := admin.Exec("CREATE TABLE jobs (id INT)")
		testkit.Must(t, err)
		_, err = mysqlguard.Install(t.Context(), admin, mysqlguard.InstallOptions{Table: "jobs", Resource: "id"})
		testkit.Must(t, err)
		config := server.Config(t, "root", "")
		config.DialFunc = partitionAt(t, "commit", cut)
		connector, err := mysql.NewConnector(config)
		testkit.Must(t, err)
		return fencemysql.Guard(sql.OpenDB(connector))
	},
	"SQLite": func(t *testing.T, cut func()) fence.Sealer {
		db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "db")+"?_pragma=busy_timeout(600000)&_txlock=immediate")
		testkit.Must(t, err)
		t.Cleanup(func() { db.Close() })
		_, err = db.Exec("CREATE TABLE jobs (id TEXT)")
		testkit.Must(t, err)
		_, err = sqlite.Install(t.Context(), db, sqlite.InstallOptions{Table: "jobs", Resource: "id"})
		testkit.Must(t, err)
		_, err = db.BeginTx(t.Context(), nil)
		testkit.Must(t, err)
		time.AfterFunc(200*time.Millisecond, cut) // SQLite does not show who waits
		return fencesqlite.Guard(db)
	},
	"Redis": func(t *testing.T, cut func()) fence.Sealer {
		return fenceredis.Guard(redis.NewClient(&redis.Options{
			Addr: redistest.Start(t).Addr(), Dialer: partitionAt(t, "fcall", cut), ReadTimeout: -1,
		}))
	},
	"HTTP": func(t *testing.T, cut func()) fence.Sealer {
		return fencehttp.Guard(nil, "http://"+silentServer(t, cut))
	},
	"S3": func(t *testing.T, cut func()) fence.Sealer {
		client, err := minio.New(silentServer(t, cut), &minio.Options{Region: "test"})
		testkit.Must(t, err)
		return s3.New(client, "bucket", "")
	},
}

func TestSealEndsWithItsContextWhileTheStoreStalls(t *testing.T) {
	for name, stall := range stalling {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithCancel(fence.WithToken(t.Context(), fence.Token{Resource: "a", Number: 42}))
			defer cancel()
			sealer, result := stall(t, cancel), make(chan error, 1)
			go func() { result <- sealer.Seal(ctx) }()
			select {
			case err := <-result:
				if err == nil || !errors.Is(ctx.Err(), context.Canceled) {
					t.Errorf("Seal returned %v with its context at %v, want a failure after the stall", err, ctx.Err())
				}
			case <-time.After(testkit.Patience):
				t.Error("Seal outlasts its context")
			}
		})
	}
}
