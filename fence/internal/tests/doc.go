// Package tests has one directory for each SQL package whose tests need a database. They live here so that importing
// a package does not download what its tests import. Each example_test.go is a link to the package's own examples,
// which the tests run.
package tests
