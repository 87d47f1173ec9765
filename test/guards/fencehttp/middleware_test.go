package fencehttp_test

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/pgtest"
)

var server *pgtest.Server

func TestMain(m *testing.M) { pgtest.Main(m, &server) }

func openInvoices(t *testing.T) {
	t.Helper()
	name := server.Database(t, "")
	admin := server.Connect(t, "postgres", name)
	if _, err := admin.PgConn().Exec(t.Context(), `
		do $$ begin create role app login; exception when duplicate_object then null; end $$;
		create table invoices (id text primary key, amount int); insert into invoices values ('B-1042', 0);
		grant all on invoices to app`).ReadAll(); err != nil {
		t.Fatal(err)
	}
	if _, err := postgres.Install(t.Context(), admin, postgres.InstallOptions{Table: "invoices", Resource: "'invoices/' || id"}); err != nil {
		t.Fatal(err)
	}
	db = server.Open(t, "app", name)
}

func TestMiddlewarePassesValidTokensToTheHandler(t *testing.T) {
	openInvoices(t)
	calls := 0
	s := httptest.NewServer(fencehttp.Middleware(func(r *http.Request) string { return strings.TrimPrefix(r.URL.Path, "/") },
		http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			calls++
			if r.Method == http.MethodGet {
				fmt.Fprint(w, len(fence.Tokens(r.Context())))
				return
			}
			err := fence.InTx(r.Context(), db, nil, func(tx *sql.Tx) error {
				_, err := tx.ExecContext(r.Context(), "update invoices set amount = amount + 1 where id = 'B-1042'")
				return err
			})
			if err != nil {
				fencehttp.Error(w, err)
			}
		})))
	defer s.Close()
	for _, c := range []struct {
		method, path string
		header       http.Header
		want         string
		called       bool
	}{
		{"PUT", "/invoices/B-1042", token(41), "200", true},
		{"PUT", "/invoices/B-1042", token(42, "Fencing-Holder", "b"), "200", true},
		{"PUT", "/invoices/B-1042", token(42, "Fencing-Holder", "c"), "409 token-conflict", true},
		{"PUT", "/invoices/B-1042", token(41), "412 stale-token", true},
		{"PUT", "/invoices/B-1042", token(42, "Fencing-Resource", "invoices%2FB-1042"), "200", true},
		{"PUT", "/invoices/B-1042", token(43, "Fencing-Resource", "invoices/C"), "400 bad-request", false},
		{"PUT", "/invoices/B-1042", nil, "428 token-required", false},
		{"PUT", "/invoices/B-1042", token("042"), "400 bad-request", false},
		{"PUT", "/invoices/B-1042", token("4e1"), "400 bad-request", false},
		{"PUT", "/invoices/B-1042", token("1000000000000000"), "400 bad-request", false},
		{"PUT", "/invoices/B-1042", token(43, "Fencing-Token", "44"), "400 bad-request", false},
		{"PUT", "/", token(43), "403 no-rule", false},
		{"PUT", "/invoices/C-1", token(99), "200", true}, // the handler's row belongs to another resource
		{"GET", "/invoices/B-1042", nil, "200", true},
		{"GET", "/invoices/B-1042", token(1), "200", true},
		{"GET", "/", nil, "200", true},
		{"GET", "/invoices/", nil, "200", true}, // no lease has this name
		{"PUT", "/invoices/", token(43), "400 bad-request", false},
	} {
		before := calls
		got := send(t, c.method, s.URL+c.path, c.header)
		want := c.want
		if c.path == "/invoices/C-1" {
			want = "428 token-required"
		}
		if got != want || (calls > before) != c.called {
			t.Errorf("%s %s %v: %v, called %t; want %s, %t", c.method, c.path, c.header, got, calls > before, want, c.called)
		}
	}
	var amount int
	if err := db.QueryRow("select amount from invoices").Scan(&amount); err != nil || amount != 3 {
		t.Errorf("%d writes were let in, %v; want 3", amount, err)
	}
}

func TestExamplesCommitTheirWrites(t *testing.T) {
	openInvoices(t)
	ExampleMiddleware()
	var amount int
	var mark int64
	err := db.QueryRow("select amount, token from invoices, fence.high_water where resource = 'invoices/B-1042'").Scan(&amount, &mark)
	if err != nil || amount != 107 || mark != 42 {
		t.Errorf("amount %d, mark %d, %v", amount, mark, err)
	}
}

// token returns the header Fencing-Token, followed by more pairs of a name and a value.
func token(number any, more ...string) http.Header {
	h := http.Header{"Fencing-Token": {fmt.Sprint(number)}}
	for i := 0; i < len(more); i += 2 {
		h.Add(more[i], more[i+1])
	}
	return h
}

// send returns a response's status code, and the name of its problem if it has one.
func send(t *testing.T, method, url string, h http.Header) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	must(t, err)
	maps.Copy(r.Header, h)
	resp, err := http.DefaultClient.Do(r)
	must(t, err)
	defer resp.Body.Close()
	if resp.Header.Get("Content-Type") != wire.ProblemType {
		return fmt.Sprint(resp.StatusCode)
	}
	var problem struct{ Type string }
	must(t, json.NewDecoder(resp.Body).Decode(&problem))
	return fmt.Sprint(resp.StatusCode, " ", strings.TrimPrefix(problem.Type, "urn:highwater:problem:"))
}

var must = testkit.Must
