// Package manual has the tests that follow the manual as a reader would: they run the commands of its pages against
// real nodes, and compare what those print. With -update-docs, they write that output into the pages.
//
// Procedures for several machines run on those of package machinetest, and so have the build tag "slow".
package manual
