// Package setting reads the settings that both a node and the client commands take.
package setting

import (
	"os"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/internal/textfile"
)

// URLs is a repeatable flag of URLs, separated by commas or white space.
type URLs []string

// Decode is called by kong.
func (l *URLs) Decode(ctx *kong.DecodeContext) error {
	var text string
	err := ctx.Scan.PopValueInto("URL", &text)
	for _, url := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' || textfile.IsPadding(r) }) {
		*l = append(*l, textfile.CleanSetting(url))
	}
	return err
}

// APIKey has no flag, because every user of a machine can read command lines. If it is empty, package client
// reads HIGHWATER_API_KEY_FILE.
func APIKey() string { return textfile.CleanSetting(os.Getenv("HIGHWATER_API_KEY")) }
