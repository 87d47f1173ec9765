// Package goclient has an example for each of the Go client's main calls. They run against a real node, and their output is
// checked:
//
//	go test -v ./examples/go-client
//
// The examples are not in package client, because go mod tidy would then load the libraries of the node and of SQLite for
// each of the client's users.
package goclient
