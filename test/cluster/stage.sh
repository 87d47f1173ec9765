# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

beyond_quick ./cluster
go_test . "${race[@]}" ./cluster/internal/...

# The race detector makes the tests of package cluster five times as costly. So it gets them in CI's size, and in CI only
# a sample of the quick ones.
if $ci; then
  go test -short -count=1 "${race[@]}" ./cluster -run "$(grep -ohP '^func \KTest\w+' cluster/*_test.go | one_in 3 | only)"
else
  go_test . "${race[@]}" -tags '' ./cluster
fi
