#!/bin/bash
# The command "machine" on the operator's PATH. It does what needs physical access:
#
#   machine boot NAME[=NUMBER]...     boots new machines, or halted ones with their disks
#   machine halt NAME... | --all      cuts the power
#   machine destroy NAME...           also discards the disk
#   machine unplug NAME...            takes the network link down
#   machine plug NAME...              brings it up again
#   machine install PACKAGE NAME...   installs a Debian package
#   machine run NAME COMMAND...       runs a command as root, without the network
#
# A machine has the addresses 10.0.0.NUMBER and fd00::NUMBER. The default is its previous number, or the digits in its
# name. $MACHINES/by-name/NAME/root is its disk, even while it is halted.
set -euo pipefail
umask 022
all=$MACHINES/by-name

fail() {
  echo "machine: $*" >&2
  exit 1
}

# await WHAT COMMAND... has the patience of testkit.Eventually.
await() {
  local deadline=$((SECONDS + 180))
  until "${@:2}" > /dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "timed out waiting for $1"
    sleep 0.1
  done
}

powered() { grep -qs 'populated 1' "$MACHINES/cgroup/$1/cgroup.events"; }
unpowered() { ! powered "$1"; }

# init_of NAME prints the ID of the machine's first process.
init_of() {
  local parent
  parent=$(< "$all/$1/pid")
  grep -oE '[0-9]+' "/proc/$parent/task/$parent/children"
}

# runs_systemd NAME fails until the machine has left the real file system, in which no command may run.
runs_systemd() { [ "$(cat "/proc/$(init_of "$1")/comm")" = systemd ]; }

run() {
  runs_systemd "$1" || fail "$1 is not running"
  nsenter --target "$(init_of "$1")" --all --root --wd \
    env -i HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "${@:2}"
}

# become_init NAME runs as the first process in the machine's namespaces. The kernel's settings are read-only there, and
# systemd lacks the capabilities that no namespace confines.
become_init() {
  local device
  cd "$all/$1/root"
  mount -t proc proc proc
  mount --bind -o ro proc/sys proc/sys
  mount -t sysfs -o ro sysfs sys
  mount -t cgroup2 none sys/fs/cgroup
  mount -t tmpfs -o mode=755 none run
  mount -t tmpfs -o mode=755 none dev
  for device in null zero full random urandom tty; do cp -a "/dev/$device" dev; done
  mkdir dev/pts dev/shm run/old
  mount -t devpts -o newinstance,ptmxmode=666,mode=620,gid=5 devpts dev/pts
  ln -s pts/ptmx dev/ptmx
  pivot_root . run/old
  umount --lazy /run/old
  mount --make-rshared /
  exec env -i container=other /usr/bin/setpriv --bounding-set \
    -sys_module,-sys_time,-sys_rawio,-syslog,-audit_control,-audit_read,-wake_alarm,-block_suspend,-mac_admin,-mac_override \
    /lib/systemd/systemd
}

create_disk() {
  local dir=$all/$1
  mkdir -p "$dir"/{upper,work,root}
  mount -t overlay overlay -o "lowerdir=$MACHINES/base:$MACHINES/debian,upperdir=$dir/upper,workdir=$dir/work" "$dir/root"
  echo "$1" > "$dir/root/etc/hostname"
  echo "127.0.1.1 $1" | cat - /etc/hosts > "$dir/root/etc/hosts" # as Debian's installer does
  echo "${1//[^0-9]/}" > "$dir/number"
}

# plug makes the operator forget its unanswered ARP requests, or its next connection would fail with them.
plug() {
  local name
  for name; do
    ip link set "to-$name" up
    ip neighbour flush to "10.0.0.$(< "$all/$name/number")"
  done
}

power_on() {
  local name=${1%=*} dir=$all/${1%=*} number
  unpowered "$name" || fail "$name is already running"
  [ -d "$dir" ] || create_disk "$name"
  [ "$name" = "$1" ] || echo "${1#*=}" > "$dir/number"
  number=$(< "$dir/number")
  [[ $number =~ ^[1-9][0-9]?$ ]] || fail "$name needs a number from 1 to 99, as in $name=9"
  printf 'Host %s\n  HostName 10.0.0.%s\n' "$name" "$number" > "$dir/ssh_config"

  mkdir "$MACHINES/cgroup/$name"
  (
    echo $BASHPID > "$MACHINES/cgroup/$name/cgroup.procs"
    exec setsid unshare --net --pid --fork --mount --uts --ipc --cgroup "$0" become-init "$name"
  ) < /dev/null > "$dir/console" 2>&1 &
  echo $! > "$dir/pid"
  await "$name to start; see $dir/console" runs_systemd "$name"

  # The hardware address follows from the number, so that the others' neighbour caches stay valid.
  ip link add "to-$name" master lan type veth peer name eth0 address "$(printf 02:00:00:00:00:%02x "$number")" netns $!
  run "$name" ip -batch - << END
link set lo up
address add 10.0.0.$number/24 dev eth0
address add fd00::$number/64 dev eth0 nodad
link set eth0 up
END
  plug "$name"
}

boot() {
  local name
  for name; do power_on "$name"; done
  for name; do await "sshd on $name" run "${name%=*}" systemctl is-active ssh; done
}

halt() {
  local name
  for name; do
    [ -d "$MACHINES/cgroup/$name" ] || continue
    ip link delete "to-$name" || true # first, so that no connection is closed in an orderly way
    echo 1 > "$MACHINES/cgroup/$name/cgroup.kill"
    await "$name to halt" unpowered "$name"
    await "the removal of the cgroups of $name" find "$MACHINES/cgroup/$name" -depth -type d -delete
  done
}

destroy() {
  local name
  halt "$@"
  for name; do
    [ -d "$all/$name" ] || continue
    umount --lazy "$all/$name/root"
    rm -rf "${all:?}/$name"
  done
}

install_package() {
  local name
  for name in "${@:2}"; do
    cp "$1" "$all/$name/root/var/tmp/package.deb"
    run "$name" dpkg --force-confold --force-unsafe-io --install /var/tmp/package.deb
    rm "$all/$name/root/var/tmp/package.deb"
  done
}

shopt -s nullglob
case $1 in
  boot | destroy | plug | run) "$@" ;;
  become-init) become_init "$2" ;;
  halt) if [ "$2" = --all ]; then names=("$all"/*); halt "${names[@]##*/}"; else "$@"; fi ;;
  install) install_package "${@:2}" ;;
  unplug) for name in "${@:2}"; do ip link set "to-$name" down; done ;;
  *) fail "unknown command $1" ;;
esac
