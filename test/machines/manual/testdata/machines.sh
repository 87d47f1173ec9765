# shellcheck shell=bash
# Sourced on the operator's machine of package machinetest. Its functions cause faults and observe their effects, so they
# use the command "machine", and leave ssh to the pages.
#
# The machine n1 has the address 10.0.0.1. In the directory n1, etc is its /etc/highwater, lib and log are those of its
# /var, and usr is its /usr.

# bare_machine NUMBER... destroys machines, and boots new ones at their addresses, without the package.
bare_machine() {
  local n root names=()
  for n; do
    root=$MACHINES/by-name/n$n/root
    names+=("n$n=$(cat "${root%/*}/number" 2> /dev/null || echo "$n")")
    mkdir -p "n$n"
    ln -sfn "$root/etc/highwater" "n$n/etc"
    ln -sf -t "n$n" "$root"/{var/lib,var/log,usr}
  done
  machine destroy "${names[@]%=*}"
  machine boot "${names[@]}"
}

# install_package NAME NUMBER...
install_package() {
  local numbers=("${@:2}")
  machine install "$1.deb" "${numbers[@]/#/n}"
}

# new_machine NUMBER... is bare_machine with the package.
new_machine() {
  bare_machine "$@"
  install_package highwater-linux-amd64 "$@"
}

# give_files NUMBER FILE... puts files into a machine's /etc/highwater.
give_files() {
  cp "${@:2}" "n$1/etc"
  machine run "n$1" chown -R highwater /etc/highwater
}

# setting NAME=VALUE changes every node. It leaves no final newline, as some editors do.
setting() {
  local file
  for file in {cluster/n?,n?/etc}/highwater.env; do
    [ ! -e "$file" ] || printf '\n%s' "$1" >> "$file"
  done
}

# init_directory writes cluster, and the API key of the application. The timeout allows for a busy machine.
init_directory() {
  highwater init --dir cluster n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --name highwater.example
  highwater key new --name=application --right 'lease:*' --right 'sequence:*' --add-to cluster/keys > application
  printf '%s\n' HIGHWATER_RAFT_TIMEOUT=1s | tee -a cluster/n?/highwater.env
}

# init_cluster also gives three machines their files.
init_cluster() {
  local n
  init_directory
  highwater init --dir cluster --update
  for n in 1 2 3; do give_files "$n" cluster/"n$n"/*; done
}

# adopt makes running nodes look as if highwater apply had started them.
adopt() {
  local n
  for n in 1 2 3; do machine run "n$n" systemctl enable --quiet highwater; done
  [ ! -d cluster ] || highwater apply --dir cluster --yes
}

# start ignores systemd's limit on the rate of starts, which a reader is too slow to reach.
start() { for n; do machine run "n$n" sh -c 'systemctl reset-failed; systemctl start highwater'; done; }
stop() { for n; do machine run "n$n" systemctl stop highwater; done; }

# These take a machine's name.
journal() { machine run "$1" journalctl --no-pager --output cat --unit 'highwater*'; }
logged() { journal "$1" | grep -E "$2"; }
pid_of() { machine run "$1" systemctl show "${2:-highwater}" -P MainPID; }
runs_binary() { machine run "$1" cat "/proc/$(pid_of "$1")/exe" | cmp - "$2"; }

await() {
  local deadline=$((SECONDS + 180))
  until eval "$*" > awaited 2>&1; do
    [ $SECONDS -lt $deadline ] || { echo "timed out: $*"; cat awaited; return 1; }
    sleep 0.5
  done
}
healthy() { highwater node list > nodes; cat nodes; [ "$(grep -cE '(leader|follower) +yes' nodes)" = "$1" ]; }
use() {
  await 'highwater sequence start invoice-numbers 1000'
  # shellcheck disable=SC2034 # for the tests
  TOKEN=$(highwater acquire invoices/B-1042 --holder worker-A --ttl 1h)
}

umask 022
