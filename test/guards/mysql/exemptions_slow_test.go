//go:build slow

package mysql_test

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func TestCommandsNameTheMaintainersThatTheyRemove(t *testing.T) {
	d, binary := newShop(t), testbin.Current(t)
	lost := "role_" + d.name + ".* is no longer a maintainer of " + d.name
	guardtest.WantText(t, guardtest.Fence(t, binary, nil, "install", d.target(), "--table=invoices", "--resource=id",
		"--columns=status", "--no-maintainer"),
		lost+`\.invoices`)
	guardtest.WantText(t, guardtest.Fence(t, binary, nil, "uninstall", d.target(), "--table=invoice_lines"),
		lost+`\.invoice_lines`)
	d.install(d.lines) // for the cleanup
}
