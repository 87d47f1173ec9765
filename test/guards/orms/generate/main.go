// Generate writes ent's client, and extracts the recipes from the manual.
package main

import (
	"errors"
	"log"
	"os"
	"regexp"
	"strings"

	"entgo.io/ent/entc"
	"entgo.io/ent/entc/gen"
)

const header = `// Code generated from docs/develop/go-orms.md. DO NOT EDIT.

package orms

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/jmoiron/sqlx"
	"github.com/uptrace/bun"
	"gorm.io/gorm"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/test/guards/orms/testdata/ent"
	"github.com/highwater/highwater/lease"
)
`

func main() {
	page, err := os.ReadFile("../../../docs/develop/go-orms.md")
	if err != nil {
		log.Fatal(err)
	}
	postgres := header
	for _, block := range regexp.MustCompile("(?s)```go(\n.*?)```").FindAllSubmatch(page, -1) {
		postgres += string(block[1])
	}
	mysql := strings.NewReplacer(`/fence"`, `/fence/fencemysql"`, "fence.InTxOf", "fencemysql.InTxOf",
		"fenced", "mysql", "bunTx", "mysqlBunTx", "entTx", "mysqlEntTx", "gormTx", "mysqlGORMTx").Replace(postgres)
	err = errors.Join(
		entc.Generate("./testdata/ent/schema", &gen.Config{Features: []gen.Feature{gen.FeatureExecQuery}}),
		os.WriteFile("postgres_recipes_test.go", []byte(postgres), 0o644),
		os.WriteFile("mysql_recipes_test.go", []byte(mysql), 0o644))
	if err != nil {
		log.Fatal(err)
	}
}
