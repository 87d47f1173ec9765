//go:build !unix

package client

func fileLimit() int { return defaultFileLimit }
