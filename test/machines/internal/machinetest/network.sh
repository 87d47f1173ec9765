#!/bin/bash
# Runs in new network and mount namespaces, and makes them the operator's machine. It prints "ready", and removes the
# machines when its input ends, which also happens if the test is killed.
#
#   $MACHINES   an empty directory, except for bin/machine
#   $1          the Debian root
set -euo pipefail
cd "$MACHINES"
umask 022

cgroup=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET)/highwater-machines-$$
mkdir "$cgroup"
ln -s "$cgroup" cgroup
ln -s "$1" debian
trap 'machine halt --all; rmdir "$cgroup"' EXIT

# The bridge has no other port than the machines', and no route leads anywhere else.
ip -batch - << END
link set lo up
link add lan address 02:00:00:00:00:fe type bridge mcast_snooping 0
address add 10.0.0.254/24 dev lan
address add fd00::254/64 dev lan nodad
link set lan up
END

# The operator has a copy of /etc, and none of the real system's sockets, host names or SSH settings.
mount -t tmpfs -o mode=755 none /run
mkdir -p /run/etc/{upper,work} home/.ssh
mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/etc/upper,workdir=/run/etc/work /etc
rm -f /etc/{hosts,resolv.conf,ssh/ssh_config}
touch /etc/resolv.conf
echo '127.0.0.1 localhost' > /etc/hosts
sed -i -E "s|^(root(:[^:]*){4}):[^:]*|\1:$MACHINES/home|" /etc/passwd
ssh-keygen -q -t ed25519 -N '' -f home/.ssh/id_ed25519
cat > home/.ssh/config << END
Include $MACHINES/by-name/*/ssh_config
Host *
  ConnectTimeout 30
  UserKnownHostsFile /dev/null
  StrictHostKeyChecking no
  LogLevel ERROR
END

# Every machine has this layer above the Debian root.
mkdir -p by-name base/etc/{systemd/system,ssh/sshd_config.d} base/root/.ssh
cp home/.ssh/id_ed25519.pub base/root/.ssh/authorized_keys
touch base/etc/{machine-id,resolv.conf}
# The default algorithms take far more CPU time.
printf '%s\n' 'KexAlgorithms curve25519-sha256' 'Ciphers aes128-gcm@openssh.com' > base/etc/ssh/sshd_config.d/test.conf
# These units would change the real kernel or use the real console, or run at a random time.
for unit in {apt-daily,apt-daily-upgrade,dpkg-db-backup,e2scrub_all,fstrim,logrotate}.timer getty.target \
  {console-getty,getty-static,getty@,e2scrub_reap}.service \
  systemd-{binfmt,modules-load,pstore,random-seed,remount-fs,sysctl}.service \
  proc-sys-fs-binfmt_misc.{automount,mount} {dev-hugepages,sys-fs-fuse-connections}.mount \
  sys-kernel-{config,debug,tracing}.mount; do
  ln -s /dev/null "base/etc/systemd/system/$unit"
done

echo ready
cat > /dev/null
