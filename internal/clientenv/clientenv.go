// Package clientenv reads the connection settings that package client and the command line share.
package clientenv

import (
	"os"
	"strings"

	"github.com/highwater/highwater/internal/textfile"
)

// Get returns an environment variable without the quotes and white space that environment files leave.
func Get(name string) string { return textfile.CleanSetting(os.Getenv(name)) }

// APIKey returns the API key of the environment, or "".
func APIKey() string { return Get("HIGHWATER_API_KEY") }

// SplitURLs splits a list at commas and white space.
func SplitURLs(text string) (urls []string) {
	for _, url := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' || textfile.IsPadding(r) }) {
		urls = append(urls, textfile.CleanSetting(url))
	}
	return urls
}
