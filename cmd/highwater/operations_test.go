package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// machines simulates the four hosts of docs/operations.md with one address each, and with stand-ins for ssh,
// scp, systemctl and journalctl.
const machines = `
ip link set lo up
for i in 1 2 3 4 5; do ip addr add 10.0.0.$i/32 dev lo; done
export MACHINES=$PWD PATH=$PWD/bin:$PATH
mkdir bin
cat > bin/ssh <<'END'
#!/bin/bash
export M=$MACHINES/$1
shift
command=$*
command=${command//\/var\/lib\/highwater/$M/data}
command=${command//\/etc\/highwater/$M/etc}
bash -c "$command" 2>&1 | sed "s|$M/data|/var/lib/highwater|g; s|$M/etc|/etc/highwater|g"
END
cat > bin/scp <<'END'
#!/bin/bash
to=${!#}
exec cp "${@:1:$#-1}" $MACHINES/${to%%:*}/etc
END
cat > bin/systemctl <<'END'
#!/bin/bash
if [ "$1" != start ] && [ -f $M/pid ]; then
  kill $(cat $M/pid) 2> /dev/null
  tail --pid=$(cat $M/pid) -f /dev/null
  rm $M/pid
fi
case $1 in stop | disable) exit ;; esac
mkdir -p $M/data
sed "s|/etc/highwater|$M/etc|; s|/var/log/highwater|$M|" $M/etc/highwater.env > $M/env
set -a
unset HIGHWATER_API_KEY
. $M/env
HIGHWATER_DATA_DIR=$M/data highwater serve >> $M/journal 2>&1 < /dev/null &
echo $! > $M/pid
END
cat > bin/journalctl <<'END'
#!/bin/bash
tail --pid=$(cat $M/pid) -f /dev/null # wait until the node has exited
tail -n 2 $M/journal
END
chmod +x bin/*
trap 'kill $(cat n?/pid) 2> /dev/null; wait' EXIT
highwater cert init > /dev/null
(umask 077; highwater key new --name operator --right 'admin:*' --right 'operate:*' --right 'lease:*' --right 'sequence:*' > operator) 2> /dev/null
tail -n 1 operator > keys
for i in 1 2 3 4; do
  highwater cert node --id n$i --host 10.0.0.$i > /dev/null
  mkdir -p n$i/etc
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
END
  [ $i = 4 ] || ssh n$i systemctl start highwater
done
await_healthy() {
  for _ in {1..600}; do
    [ "$(highwater node list 2>&1 | grep -cE '(leader|follower) +yes')" != "$1" ] || return 0
    sleep 0.1
  done
  echo "the cluster does not have $1 healthy voters"
}
highwater fence install file:invoices > /dev/null
`

// incidents run before the first command with a given prefix after a heading.
var incidents = []struct{ heading, command, what string }{
	{"", "export", machines},
	{"## No leader", "highwater node list", `for n in 2 3; do ssh n$n systemctl stop highwater; done
		for _ in {1..600}; do
		  [ "$(highwater node list 2>&1 | grep -c 'not responding: connection refused')" != 2 ] || break
		  sleep 0.1
		done`},
	{"## Transfer", "highwater leader", "await_healthy 3"},
	{"## Replace", "ssh n2 journalctl",
		"ssh n2 'systemctl stop highwater; rm -r /var/lib/highwater; systemctl start highwater'"},
	{"## Replace", "ssh n2 sed", "await_healthy 3"},
	{"## Back up", "highwater snapshot save", `highwater sequence start invoice-numbers 1000 > /dev/null
		highwater acquire invoices/B-1042 --ttl 1h > /dev/null 2>&1`},
	{"## Tokens", "highwater floor", `token=$(highwater acquire any --ttl 1h 2> /dev/null)
		highwater fence raise file:invoices --to $((token + 1000)) > /dev/null`},
	{"## Recover", "ssh n3", "for n in 1 2; do ssh n$n 'systemctl stop highwater; rm -r /var/lib/highwater'; done"},
}

// nodeLine is a node in a list: its name, whether it is healthy, and its addresses.
var nodeLine = regexp.MustCompile(`(?m)^ *(n[0-9]) +(leader|follower) +(yes|no) .* ([0-9.:]+) +([0-9.:]+)$`)

// TestRunbookOperations runs docs/operations.md on machines of its own.
func TestRunbookOperations(t *testing.T) {
	t.Parallel()
	path := filepath.Join("..", "..", "docs", "operations.md")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	next := 0
	runBlocks(t, path, regexp.MustCompile(`^$`), ownNetwork(t), func(at int, c, printed string) string {
		before := ""
		if next < len(incidents) {
			b := incidents[next]
			lines := strings.Split(string(text), "\n")[:at]
			if strings.HasPrefix(c, b.command) && strings.Contains(strings.Join(lines, "\n"), "\n"+b.heading) {
				before, next = b.what+"\n", next+1
			}
		}
		// A reader takes longer than the nodes do.
		if want := nodeLine.FindAllString(printed, -1); len(want) > 0 {
			for i, line := range want {
				want[i] = nodeLine.ReplaceAllString(line, "$1 $3 $4 $5")
			}
			c = fmt.Sprintf("for i in {1..300}; do seen=$(%s 2>&1); [ \"$(sed -nE 's/%s/\\1 \\3 \\4 \\5/p' <<< \"$seen\")\" != '%s' ] || break; sleep 0.1; done; echo \"$seen\"",
				c, strings.TrimPrefix(nodeLine.String(), "(?m)"), strings.Join(want, "\n"))
		}
		if strings.HasPrefix(c, "until ") {
			c += " 2> /dev/null" // it says each time why not yet
		}
		return before + c
	})
	if next < len(incidents) && !t.Failed() {
		t.Errorf("no command like %q behind %q", incidents[next].command, incidents[next].heading)
	}
}

// TestOperationsKnowsTheMessages checks that the source has each message that the tables explain.
func TestOperationsKnowsTheMessages(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", "operations.md"))
	if err != nil {
		t.Fatal(err)
	}
	var source strings.Builder
	for _, pattern := range []string{"*.go", "../../cluster/*.go", "../../cluster/internal/*/*.go", "../../fsm/*.go"} {
		files, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			source.Write(b)
		}
	}
	// Text that goes over two lines of the source is one text.
	said := regexp.MustCompile(`"\s*\+\s*"`).ReplaceAllString(source.String(), "")
	_, tables, _ := strings.Cut(string(text), "\n## Check health\n")
	cells := regexp.MustCompile(`(?m)^\|[^|]+`).FindAllString(tables, -1)
	rows := regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(strings.Join(cells, ""), -1)
	if len(rows) < 15 {
		t.Errorf("%d messages are explained", len(rows))
	}
	for _, row := range rows {
		for part := range strings.SplitSeq(row[1], "…") {
			if part = strings.TrimSpace(part); !strings.Contains(said, strings.ReplaceAll(part, `"`, `\"`)) {
				t.Errorf("%q: nothing says %q", row[1], part)
			}
		}
	}
}
