package contract

import (
	"fmt"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// writes are scenarios that share one database. Each scenario uses its own invoices.
var writes = scenarios{
	"EveryStatementNeedsTheCurrentToken":  everyStatementNeedsTheCurrentToken,
	"StatementNeedsEveryResourcesToken":   statementNeedsEveryResourcesToken,
	"MarkOutlivesTheRow":                  markOutlivesTheRow,
	"TokenOfAnotherHolderIsAConflict":     tokenOfAnotherHolderIsAConflict,
	"OneTransactionMayRaiseTwice":         oneTransactionMayRaiseTwice,
	"InvalidClaimsAreRejected":            invalidClaimsAreRejected,
	"LargestTokensCompareExactly":         largestTokensCompareExactly,
	"NamesCompareByteForByte":             namesCompareByteForByte,
	"MarksCannotBeLoweredOrDeleted":       marksCannotBeLoweredOrDeleted,
	"OnlyASealBeforeTheReadLosesNoUpdate": onlyASealBeforeTheReadLosesNoUpdate,
}

func everyStatementNeedsTheCurrentToken(g *guard) {
	a, other := g.invoice(), g.invoice()
	g.ok(g.tx(a.claim(41)))
	g.ok(g.tx(a.claim(42)))
	for _, c := range []struct{ write, query, want string }{
		{a.set(7), a.amount(), "7"},
		{a.addItem(), a.items(), "1"},
		{"DELETE FROM items WHERE invoice = '" + a.id + "'; ", a.items(), "0"},
	} {
		before := g.text(c.query)
		g.fails(c.write, a.unclaimed())
		g.fails(g.tx(c.write), a.unclaimed())
		g.fails(g.tx(other.claim(99)+c.write), a.unclaimed())
		g.fails(g.tx(a.claim(41)+c.write), a.stale(41, 42))
		g.want(c.query, before)
		g.ok(g.tx(a.claim(42) + c.write)) // an equal token is accepted again
		g.want(c.query, c.want)
	}
	g.want(a.mark(), "42 h42")
}

func statementNeedsEveryResourcesToken(g *guard) {
	a, b, renamed := g.invoice(), g.invoice(), invoice{g, "renamed"}
	g.ok(g.tx(a.claim(42) + a.addItem() + a.addItem()))
	for _, c := range []struct {
		other invoice
		write string
	}{
		{b, "UPDATE invoices SET amount = 5 WHERE id IN ('%s', '%s'); "},
		{b, "UPDATE items SET invoice = '%[2]s' WHERE invoice = '%[1]s'; "},
		{renamed, "UPDATE invoices SET id = '%[2]s' WHERE id = '%[1]s'; "},
	} {
		write := fmt.Sprintf(c.write, a.id, c.other.id)
		g.fails(g.tx(a.claim(42)+write), c.other.unclaimed())
		g.fails(g.tx(c.other.claim(43)+write), a.unclaimed())
		g.ok(g.tx(c.other.claim(43) + a.claim(42) + write))
	}
	g.want(renamed.amount(), 5)
	g.want(b.amount(), 5)
	g.want(b.items(), 2)
	g.want(a.mark(), "42 h42")
	g.want(b.mark(), "43 h43")
}

func markOutlivesTheRow(g *guard) {
	a := invoice{g, "new"}
	const insert = "INSERT INTO invoices VALUES ('new', 1); "
	g.ok(g.tx(a.claim(41) + insert))
	g.ok(g.tx(a.claim(42)))
	g.fails(g.tx(a.claim(41)), a.stale(41, 42))
	g.ok(g.tx(a.claim(42) + "DELETE FROM invoices WHERE id = 'new'; "))
	g.fails(g.tx(a.claim(41)+insert), a.stale(41, 42))
	g.want(a.amount(), "")
	g.want(a.mark(), "42 h42")
}

func tokenOfAnotherHolderIsAConflict(g *guard) {
	a, b := g.invoice(), g.invoice()
	anonymous := fmt.Sprintf(g.Claim, g.quote(a.resource()), 42, "NULL") + a.claimAs(42, "")
	g.ok(g.tx(anonymous))
	g.want(a.mark(), 42)
	for range 2 { // a mark without a holder takes the first holder that is named
		g.ok(g.tx(a.claimAs(42, "b")))
		g.ok(g.tx(anonymous))
		g.want(a.mark(), "42 b")
	}
	g.ok(g.tx(b.claimAs(42, "b")))
	for _, holder := range []string{"c", "B", "b "} {
		g.fails(g.tx(a.claimAs(42, holder)), a.conflict(42))
		g.fails(g.tx(b.claimAs(42, holder)), b.conflict(42))
	}
	g.ok(g.tx(a.claimAs(43, "c")))
	g.want(a.mark(), "43 c")
	g.fails(g.tx(a.claimAs(42, "b")), a.stale(42, 43))
}

func oneTransactionMayRaiseTwice(g *guard) {
	a := g.invoice()
	g.ok(g.tx(a.claim(41) + a.claim(41) + a.set(1) + a.claim(42) + a.set(2)))
	g.want(a.mark(), "42 h42")
	g.fails(g.tx(a.claim(42)+a.claim(41)), a.stale(41, 42))
}

func invalidClaimsAreRejected(g *guard) {
	a := g.invoice()
	claim := func(resource, token string) string { return g.tx(fmt.Sprintf(g.Claim, resource, token, "NULL")) }
	g.ok(g.tx(a.claim(7)))
	for _, token := range []string{"0", "-1", "1000000000000000", "9007199254740993", "9223372036854775807", "NULL"} {
		g.fails(claim(g.quote(a.resource()), token), unacceptable("token"))
	}
	g.fails(claim("NULL", "42"), unacceptable("resource: must be"))
	for _, name := range []string{
		"", strings.Repeat("a", 513), strings.Repeat("ä", 257), "a//b", "/a", "a/", ".", "a/../b", "./a",
		"\x01", "\x01a", "é\tx", "a\nb", "é\rx", "é\x1f", "\x7f", "é\x7fx",
	} {
		g.fails(claim(g.quote(name), "42"), unacceptable("resource: must be"))
	}
	g.fails(g.tx(a.claimAs(8, strings.Repeat("h", 257))), unacceptable("holder"))
	g.ok(claim("'.a/b.../..c'", "42"))
	g.ok(claim(g.quote(strings.Repeat("a", 512)), "42"))
	g.ok(g.tx(a.claimAs(8, strings.Repeat("ä", 128))))
}

// A token may also jump by any amount, as it does after the authority is restored.
func largestTokensCompareExactly(g *guard) {
	const largest = int64(lease.MaxToken)
	a, b := g.invoice(), g.invoice()
	g.ok(g.tx(a.claim(1) + b.claim(largest-1)))
	for _, i := range []invoice{a, b} {
		g.ok(g.tx(i.claimAs(largest, "")))
		g.want(i.mark(), largest)
		g.fails(g.tx(i.claim(largest-1)), i.stale(largest-1, largest))
		g.ok(g.tx(i.claimAs(largest, "") + i.set(1)))
	}
}

func namesCompareByteForByte(g *guard) {
	names := []string{
		"B-1042", "b-1042", "B-1042 ", " B-1042", "B%2D1042", "B-1042\u0301", "\u00e9", "e\u0301", "ſ", "s",
		"b'q", `b"q`, `b\q`, `q'u"o\te`, "{}", `{"x":1}`, `{"a": 1};=`, "x=42;", "$$", "a,b", "a/b", "x", "c", "😀", "😀😀",
		"'; drop table invoices; --", strings.Repeat("ä", 200), strings.Repeat("n", 500),
	}
	marks := g.status().Marks
	reach := testkit.ByTier(g.t, 1, 2, len(names)) // similar names are neighbours
	for n, name := range names {
		i, others := invoice{g, name}, ""
		for _, other := range names[max(0, n-reach):min(n+reach+1, len(names))] {
			if other != name {
				others += invoice{g, other}.claim(42)
			}
		}
		g.fails(g.tx(others+i.addItem()), noToken)
		g.ok(g.tx(i.claim(42) + i.addItem()))
		g.fails(g.tx(i.claim(41)), refusal{"TF001", "fence stale", ""}) // MySQL shortens long messages
	}
	if added := g.status().Marks - marks; added != int64(len(names)) {
		g.t.Errorf("%d names have left %d marks, want one each", len(names), added)
	}
}

func marksCannotBeLoweredOrDeleted(g *guard) {
	a := g.invoice()
	g.ok(g.tx(a.claim(42)))
	mark := " WHERE resource = " + g.quote(a.resource())
	for _, script := range []string{
		"UPDATE %shigh_water SET token = 41" + mark, "UPDATE %shigh_water SET resource = 'moved'" + mark,
		"DELETE FROM %shigh_water", "DELETE FROM %ssettings",
	} {
		g.failsAs(g.Admin, fmt.Sprintf(script, g.Schema), tampering)
	}
}

// Without a seal, the successor builds on what it read before its predecessor's last write. That write is lost,
// although no token was stale.
func onlyASealBeforeTheReadLosesNoUpdate(g *guard) {
	for _, level := range g.Isolation {
		tx := func(body string) string { return level.Begin + body + g.Commit }
		for _, seal := range []string{"none", "SQL", "Go"} {
			a := g.invoice()
			g.ok(tx(a.claim(41) + a.set(100)))
			switch seal {
			case "SQL":
				g.ok(tx(a.claim(42)))
			case "Go":
				g.must("Seal", g.Sealer.Seal(fence.WithToken(g.t.Context(), fence.Token{Resource: a.resource(), Number: 42})))
			}
			read, late := g.text(a.amount()), tx(a.claim(41)+a.set("amount + 5"))
			if seal == "none" {
				g.ok(late)
			} else {
				g.fails(late, a.stale(41, 42))
			}
			g.ok(tx(a.claim(42) + a.set(read+" + 7")))
			g.want(a.amount(), 107)
		}
	}
}
