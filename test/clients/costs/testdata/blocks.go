// Command blocks runs fenced blocks on the database of its argument. The line "first N" gives each of N blocks a new
// token, and "later N" keeps the last one. So does "connecting N", with a new connection for each block. Two more
// arguments can give the prefix of the resource and the ID of its row.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"net/url"
	"os"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/fencesqlite"
)

func main() {
	target, err := url.Parse(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	driver, source, inTx := "pgx", os.Args[1], fence.InTx
	switch target.Scheme {
	case "mysql":
		driver, source, inTx = "mysql", fmt.Sprintf("%s@tcp(%s)%s", target.User, target.Host, target.Path), fencemysql.InTx
	case "sqlite":
		driver, source = "sqlite", target.Path+"?_pragma=foreign_keys(1)&_pragma=recursive_triggers(1)"
		inTx = func(ctx context.Context, db *sql.DB, _ *sql.TxOptions, fn func(*sql.Tx) error) error {
			return fencesqlite.InTx(ctx, db, fn)
		}
	}
	db, err := sql.Open(driver, source)
	if err != nil {
		log.Fatal(err)
	}
	prefix, id := "", "Go"
	if len(os.Args) == 4 {
		prefix, id = os.Args[2], os.Args[3]
	}
	token := fence.Token{Resource: prefix + id}
	for {
		var block string
		var count int
		if _, err := fmt.Scanln(&block, &count); err != nil {
			return
		}
		for range count {
			if block == "first" {
				token.Number++
			}
			if block == "connecting" {
				db.SetMaxIdleConns(0)
				db.SetMaxIdleConns(2)
			}
			err := inTx(fence.WithToken(context.Background(), token), db, nil, func(tx *sql.Tx) error {
				_, err := tx.Exec("UPDATE t0 SET n = n + 1 WHERE id = '" + id + "'")
				return err
			})
			if err != nil {
				log.Fatal(err)
			}
		}
		fmt.Println("done")
	}
}
