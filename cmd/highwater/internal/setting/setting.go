// Package setting reads the settings that both a node and the client commands take.
package setting

import (
	"github.com/alecthomas/kong"

	"github.com/highwater/highwater/internal/clientenv"
)

// TLSFiles names the PEM files of a node or a command.
type TLSFiles = clientenv.TLSFiles

// URLs is a repeatable flag of URLs, separated by commas or white space.
type URLs []string

// Decode is called by kong.
func (l *URLs) Decode(ctx *kong.DecodeContext) error {
	var text string
	err := ctx.Scan.PopValueInto("URL", &text)
	*l = append(*l, clientenv.SplitURLs(text)...)
	return err
}

// APIKey returns the API key from the environment. The key has no flag, because every user of a machine can read
// command lines. If the key is empty, package client reads HIGHWATER_API_KEY_FILE.
func APIKey() string { return clientenv.APIKey() }
