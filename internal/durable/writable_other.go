//go:build !unix

package durable

import "os"

// CheckWritable only checks that the path exists. That is enough on this system, because nodes run only on Unix.
func CheckWritable(path string) error {
	_, err := os.Stat(path)
	return err
}
