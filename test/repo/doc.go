// Package repo checks the repository as a whole: which packages may import which, and that the manual's links,
// paths, cited tests and quoted messages exist.
package repo
