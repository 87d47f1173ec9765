# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

scripts/lint-go test/bench
go_test test/bench ./... # a brief run of every system
go_test test/bench "${race[@]}" ./load
