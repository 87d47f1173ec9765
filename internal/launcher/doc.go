// Package launcher starts, pauses and kills nodes as processes, on links, networks and disks that can be disrupted.
// Tests use it without compiling the workloads of package chaos, which need SQLite.
//
// Package chaos exports aliases of its types, so their exported methods and fields must stay compatible. Anything else
// that chaos needs is a function.
package launcher
