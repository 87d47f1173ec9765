// Package testkit has what the Go tests of this repository share: tiers, polling, ports, child processes and the code
// blocks of Markdown pages. It depends on no library outside this module, so the tests of any package can import it.
//
// The packages below it have larger dependencies:
//
//   - clustertest starts Highwater nodes, with the binaries that testbin builds.
//   - h2test resets an HTTP/2 stream from its handler.
//   - cost compares a guarded write with an unguarded one in a benchmark.
//
// The launchers of other servers are in the module test.
//
// A test declares its own tier:
//
//   - A quick test declares nothing. It takes less than a second, and needs only Go.
//   - A test that runs in CI calls [SkipIfShort] or [Requires]. Starting a server with this kit does the same.
//   - A slow test is in a file with the build tag "slow". CI compiles it, and scripts/test-all runs it.
package testkit
