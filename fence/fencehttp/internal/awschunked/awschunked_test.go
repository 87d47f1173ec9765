package awschunked

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestFramingIsNoDataUnlessItIsMalformed(t *testing.T) {
	for body, want := range map[string]int{
		"3\r\nabc\r\nA;chunk-signature=1f\r\n0123456789\r\n": 13,
		"03\r\n\r\n1\r\n1":           3,
		"1\r\na\r\n0\r\nx-sum:1\r\n": 1 + len("\nx-sum:1\r\n"),
		"1\r\nab\r\n1\r\n":           1 + len("b\r\n1\r\n"),
		"1\r\na\rb":                  2,
		"1\rab":                      2,
		"1;a\nb\r\n":                 len("\nb\r\n"),
		"1g\r\n":                     3,
		"8000000000000000\r\n":       len("0\r\n"),
	} {
		if got := new(Counter).Count([]byte(body)); got != want {
			t.Errorf("Count(%q) = %d, want %d", body, got, want)
		}
	}
}

// FuzzCount checks that any input has the same count however it is split, and that its encoding has exactly its length.
func FuzzCount(f *testing.F) {
	f.Add([]byte("3;a\r\nabc\r\n0\r\n\r\n"), uint8(2))
	f.Add([]byte(strings.Repeat("ff\r\n", 80)), uint8(170))
	f.Fuzz(func(t *testing.T, input []byte, step uint8) {
		var split, decoder Counter
		var inPieces, decoded int
		for piece := range slices.Chunk(input, int(step)+1) {
			inPieces += split.Count(piece)
			decoded += decoder.Count(fmt.Appendf(nil, "%x;chunk-signature=0\r\n%s\r\n", len(piece), piece))
		}
		if whole := new(Counter).Count(input); inPieces != whole || whole > len(input) {
			t.Errorf("%q has the count %d, and %d in pieces; want equal ones, and at most its length", input, whole, inPieces)
		}
		if decoded != len(input) {
			t.Errorf("the encoding of %q has the count %d, want %d", input, decoded, len(input))
		}
	})
}
