// Package guards has one directory for each package of fence whose tests need a database, a server or a process. An
// example_test.go that is a symbolic link lets the tests run the package's own examples.
package guards
