//go:build slow

package mysql_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/mysql"
)

func TestExpressionsBindToTheRow(t *testing.T) {
	d := unguarded(t)
	d.exec("CREATE TABLE odd (id INT, `date` INT, `a``b` VARCHAR(9), Näme VARCHAR(9) CHARACTER SET utf8mb4, `end` INT) ENGINE=InnoDB")
	for expression, name := range map[string]string{
		"CONCAT('n/', id)":          "n/1",
		"'n/' || ID || '-' || date": "n/1-2",
		"`a``b`":                    "x",
		"CONCAT(`end`, Näme)":       "5ü",
		"end || CASE end WHEN 5 THEN end ELSE NULL END || EXTRACT(DAY FROM DATE '2024-01-07') || DATE('2024-01-07' + INTERVAL end DAY) || CAST(end AS SIGNED INTEGER)": "5572024-01-125",
		"CASE WHEN Näme LIKE 'ü' ESCAPE '!' THEN TIMESTAMPDIFF(YEAR, '2024-01-07', '2026-01-07') + end + EXTRACT(YEAR_MONTH FROM '2001-01-07') END":                    "200108",
		"CASE WHEN id = 1 THEN 'o''n\\'e' ELSE 'x' END":         "o'n'e",
		"\"in \"\"double\"\" quotes\"":                          "in \"double\" quotes",
		"CONCAT (id, ' ', ROUND(id * 1.50, 1), 0x41)":           "1 1.5A",
		"CONVERT(Näme USING utf8mb4) COLLATE utf8mb4_bin":       "ü",
		"CAST(id AS CHAR CHARACTER SET utf8mb4)":                "1",
		"IF(id IS NULL OR NOT id IN (1, 2), _utf8mb4'a', N'b')": "b",
		"SUBSTRING('abc' FROM id + 1 FOR 1)":                    "b",
		"CAST(20240100 + id AS DATE) || '/' || (7 DIV date)":    "2024-01-01/3",
	} {
		d.exec("DELETE FROM odd")
		r := d.install(mysql.InstallOptions{Table: "odd", Resource: "'" + d.name + "/' || (" + expression + ")"})
		s := d.session()
		resource := d.name + "/" + name
		s.ok(begin + fmt.Sprintf("CALL fence.enter('%s', 1, NULL)", strings.ReplaceAll(resource, "'", "''")))
		s.ok("INSERT INTO odd VALUES (1, 2, 'x', 'ü', 5); UPDATE odd SET id = id; COMMIT")
		s.fails("TF002", "fence unclaimed resource="+resource, "DELETE FROM odd")
		for _, f := range r.Findings {
			if f.Effect == fence.Broken && strings.HasPrefix(f.Subject, d.name+".") {
				t.Errorf("%s: %s %s", expression, f.Subject, f.Text)
			}
		}
		if r.Installed != d.name+".odd" || len(r.Samples) != 0 {
			t.Errorf("installed %q, samples %q", r.Installed, r.Samples)
		}
		r = d.install(mysql.InstallOptions{Table: d.name + ".`odd`", Resource: "'" + d.name + "/' || (" + expression + ")"})
		if !slices.Equal(r.Samples, []string{resource}) {
			t.Errorf("samples %q, want %q", r.Samples, resource)
		}
		d.uninstallTable("odd")
	}
}
