// Package tests has one directory for each package whose tests need a database, a server or a process. They live here
// so that importing a package does not download what its tests import. An example_test.go that is a symbolic link lets
// the tests run the package's own examples.
package tests
