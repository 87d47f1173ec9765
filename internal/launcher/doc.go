// Package launcher starts, pauses and kills nodes as processes, on links, networks and disks that can be disrupted.
// Tests use it without compiling the workloads of package chaos, which need SQLite.
//
// Package chaos, which is public, exports aliases of this package's types, so their exported methods and fields must
// stay compatible. To avoid adding to that API, write anything else that chaos needs as a function, and not as a
// method.
package launcher
