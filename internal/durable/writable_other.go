//go:build !unix

package durable

import "os"

// CheckWritable only checks that the path exists: nodes run on Unix.
func CheckWritable(path string) error {
	_, err := os.Stat(path)
	return err
}
