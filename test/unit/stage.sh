# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

# The race detector is left off the packages whose tests spend their time in other programs, in SQLite or in one goroutine.
apply=./cmd/highwater/internal/apply
raced=() plain=()
for package in $(packages .); do
  case $package/ in
    ./cluster/* | ./chaos/*) ;; # they have their own stages
    "$apply/" | */internal/guards/ | */internal/setup/ | ./internal/version/) plain+=("$package") ;;
    ./client/* | ./httpapi/* | ./internal/* | ./cmd/highwater/internal/*) raced+=("$package") ;;
    ./fence/ | ./fence/conform/ | ./fence/fencehttp/* | ./fence/files/) raced+=("$package") ;;
    ./fsm/* | ./cmd/highwater/) if $ci; then plain+=("$package"); else raced+=("$package"); fi ;;
    *) plain+=("$package") ;;
  esac
done
beyond_quick "${plain[@]}"
go_test . "${race[@]}" "${raced[@]}"

seeds=48
! $ci || seeds=8
go_test . "${race[@]}" "$apply" -run '^TestSimulation$' -apply-seeds "$seeds"

go_test examples/gocron ./...
