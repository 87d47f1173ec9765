# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

# The example and an outside project take the Java libraries from the local Maven repository.
scripts/check-java
if ! $ci; then
  mvn -B -q -f clients/java/pom.xml install -Dmaven.test.skip
  test/clients/generated/install
  PATH=$newest_postgres:$PATH # see docs/reference/tested.md#clients
fi
mapfile -t plain < <(packages test ./clients/... | grep -vx ./clients/goclient)
go_test test "${plain[@]}"
go_test test "${race[@]}" ./clients/goclient
HIGHWATER_BIN=$(binary) scripts/check-clients
$ci && return

PATH=$mysql:$PATH go_test test ./clients/scenarios -run 'BlocksReport/./sweep/./mysql|SwappedTable'
PATH=$mysql:$PATH go_test test ./clients/java -run 'BlocksReport/sweep/./mysql|SwappedTable'
clients/python/scripts/reference
clients/typescript/scripts/reference
