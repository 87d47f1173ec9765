// Package testkit has what the Go tests of this repository share: tiers, polling, ports, child processes and the code
// blocks of Markdown pages. It depends on the standard library alone, so the tests of any package can import it.
//
// The packages below it start servers, and have larger dependencies:
//
//   - clustertest starts Highwater nodes, with the binaries that testbin builds.
//   - pgtest, mytest, redistest and s3test start PostgreSQL, MariaDB or MySQL, Redis and an S3 server.
//   - h2test resets an HTTP/2 stream from its handler.
//   - machinetest boots Debian machines with systemd and sshd, and builds the package for them.
//   - blocktest runs generated fenced blocks on those databases, and judges their outcomes.
//
// A test declares its own tier:
//
//   - A quick test declares nothing. It takes less than a second, and needs only Go.
//   - A test that runs in CI calls [SkipIfShort] or [Requires]. Starting a server with this kit does the same. If
//     nearly all tests of a package do, its files have the constraint "integration || slow", so that the quick tests
//     do not compile and link it.
//   - A slow test is in a file with the build tag "slow". CI compiles it, and scripts/test-all runs it.
package testkit
