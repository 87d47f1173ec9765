// Package orms tests the recipes of docs/develop/go-orms.md, and the printed script in migration tools. It is a module
// of its own, so that these libraries are no dependencies of Highwater. Run go generate before the tests.
package orms

//go:generate go run ./generate
