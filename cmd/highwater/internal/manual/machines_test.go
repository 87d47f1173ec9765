//go:build integration || slow

package manual

import "testing"

// machines defines stand-ins for ssh, scp, systemctl, systemd-run and journalctl, and prepares four hosts with one
// address each, by hand as in docs/operate/security.md. one_configuration replaces their files with those of init.
// Each host has its own binary, which starts as this one. Its settings lack a final newline, as some editors leave them.
const machines = `
for i in 1 2 3 4 5; do ip addr add 10.0.0.$i/32 dev lo; done
export MACHINES=$PWD PATH=$PWD/bin:$PATH
mkdir bin
cat > bin/ssh <<'END'
#!/bin/bash
set -o pipefail
[ "$1" != -t ] || shift
export M=$MACHINES/$1
shift
command=$*
command=${command//\/var\/lib\/highwater/$M/data}
command=${command//\/etc\/highwater/$M/etc}
command=${command//\/usr\/local\/bin/$M}
bash -c "$command" 2>&1 | sed "s|$M/data|/var/lib/highwater|g; s|$M/etc|/etc/highwater|g"
END
cat > bin/scp <<'END'
#!/bin/bash
to=${!#}
exec cp "${@:1:$#-1}" $MACHINES/${to%%:*}/etc
END
cat > bin/systemctl <<'END'
#!/bin/bash
active() { [ -f $M/pid ] && [ -e /proc/$(cat $M/pid)/exe ]; }
case $1 in
  is-active) active; exit ;;
  start | enable) ! active || exit 0 ;;
esac
if active; then
  kill $(cat $M/pid) 2> /dev/null
  tail -s 0.05 --pid=$(cat $M/pid) -f /dev/null
  rm $M/pid
fi
case $1 in stop | disable) exit 0 ;; esac
mkdir -p $M/data
sed "s|/etc/highwater|$M/etc|; s|/var/log/highwater|$M|" $M/etc/highwater.env > $M/env
set -a
unset HIGHWATER_API_KEY
. $M/env
HIGHWATER_DATA_DIR=$M/data $M/highwater serve >> $M/journal 2>&1 < /dev/null &
echo $! > $M/pid
END
cat > bin/systemd-run <<'END'
#!/bin/bash
while [ "$1" != highwater ]; do shift; done
set -a
. <(sed "s|/etc/highwater|$M/etc|; s|/var/log/highwater|$M|" $M/etc/highwater.env)
exec $M/highwater "${@:2}"
END
cat > bin/journalctl <<'END'
#!/bin/bash
exec cat $M/journal
END
echo '#!/bin/sh' > bin/chown # the namespace has only one user
chmod +x bin/*
highwater cert init
rights=(--right 'admin:*' --right 'operate:*' --right 'lease:*' --right 'sequence:*')
(umask 077; highwater key new --name operator "${rights[@]}" > operator)
highwater key new --name application --right 'lease:*' --right 'sequence:*' > application
tail -qn 1 operator application > keys
echo "export HIGHWATER_ENDPOINTS=https://10.0.0.1:8400,https://10.0.0.2:8400,https://10.0.0.3:8400 \
  HIGHWATER_TLS_CA=certs/ca.crt HIGHWATER_API_KEY=$(head -n 1 operator)" > operator.env
for i in 1 2 3 4; do
  highwater cert node --id n$i --host 10.0.0.$i
  mkdir -p n$i/etc
  ln -s "$(command -v highwater)" n$i/highwater
  cp certs/n$i.* certs/ca.crt keys n$i/etc
  how=HIGHWATER_INITIAL_CLUSTER=n1=10.0.0.1:8401,n2=10.0.0.2:8401,n3=10.0.0.3:8401
  [ $i != 4 ] || how=HIGHWATER_JOIN=https://10.0.0.1:8400,https://10.0.0.2:8400
  cat > n$i/etc/highwater.env <<END
HIGHWATER_NODE_ID=n$i
HIGHWATER_HTTP_ADDR=10.0.0.$i:8400
HIGHWATER_CLUSTER_ADDR=10.0.0.$i:8401
$how
HIGHWATER_TLS_CERT=/etc/highwater/n$i.crt
HIGHWATER_TLS_KEY=/etc/highwater/n$i.key
HIGHWATER_CLUSTER_TLS_CERT=/etc/highwater/n$i.crt
HIGHWATER_CLUSTER_TLS_KEY=/etc/highwater/n$i.key
HIGHWATER_CLUSTER_TLS_CA=/etc/highwater/ca.crt
HIGHWATER_AUTH_FILE=/etc/highwater/keys
HIGHWATER_AUDIT_LOG=/var/log/highwater/audit
HIGHWATER_RAFT_TIMEOUT=1s
END
  truncate -s -1 n$i/etc/highwater.env
done
one_configuration() {
  rm -r certs keys operator operator.env n?/etc/*
  highwater init --dir cluster n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
  ln -s cluster/{certs,keys,operator.env} .
  for n in n1 n2 n3; do
    cp cluster/$n/* $n/etc
    tail -n 1 application >> $n/etc/keys
    printf HIGHWATER_RAFT_TIMEOUT=1s >> $n/etc/highwater.env
  done
}
start() { for n; do ssh n$n systemctl start highwater; done; }
stop() { for n; do ssh n$n systemctl stop highwater; done; }
await() {
  local deadline=$((SECONDS + 90))
  until eval "$*" > awaited 2>&1; do
    [ $SECONDS -lt $deadline ] || { echo "timed out: $*"; cat awaited; return 1; }
    sleep 0.25
  done
}
healthy() { highwater node list > nodes; cat nodes; [ "$(grep -cE '(leader|follower) +yes' nodes)" = "$1" ]; }
use() {
  await 'highwater sequence start invoice-numbers 1000'
  TOKEN=$(highwater acquire invoices/B-1042 --holder worker-A --ttl 1h)
}
`

// newMachines returns a shell with the hosts of machines, whose nodes do not run yet.
func newMachines(t *testing.T, env ...string) *shell {
	sh := newIsolatedShell(t, env...)
	sh.must(machines + applicationFunctions)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(sh.run("tail -n 15 n?/journal"))
		}
	})
	return sh
}
