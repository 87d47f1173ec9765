# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

# The race detector makes the tests of package cluster five times as costly, so CI gives it only the quick ones.
go_test . ./cluster
go_test . "${race[@]}" ./cluster/internal/...
if $ci; then
  go test -short -count=1 "${race[@]}" ./cluster
else
  go_test . "${race[@]}" ./cluster
fi
