# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

go_test . -p 1 ./chaos/... # these packages check that a cluster makes progress, and would starve each other

# Run regression seeds, and a random one with all faults. A seed repeats its schedule only with the kinds of fault that
# existed when it failed.
kinds=kill_leader,kill_follower,kill_all,pause,restart,new_addresses,replace_node,corrupt_file,disk_full
kinds+=,disk_frozen,power_cut,transfer,restore,partition_halves,partition_leader,partition_one_way,partition_bridge
kinds+=,partition_flapping,delay,clock_step
seeds=(1 1005 1076)
! $ci || seeds=(1)
printf -- '--seed %s\n' "${seeds[@]/%/ --faults $kinds}" "$((RANDOM * 32768 + RANDOM))" |
  xargs -P 2 -L 1 "$(binary)" chaos --json --duration 30s
