# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

# These are the same runs every time, so a failure points to the change under test, and prints the command that replays
# it. The first search checks that seeds do replay.
replays=20 runs=500
! $ci || replays=5 runs=95
scripts/simulate -hang 5m -seed 1 -runs "$replays" -twice
scripts/simulate -hang 5m -seed $((replays + 1)) -runs "$runs"
