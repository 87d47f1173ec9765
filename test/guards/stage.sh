# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

generate
if $ci; then
  go_test test ./guards/...
  go_test test/guards/orms ./...
  return
fi

# The race detector has the guards that keep their marks in this process. The others spend their time in a database.
raced=(./guards/fencehttp ./guards/files)
mapfile -t plain < <(packages test ./guards/... | grep -vxF "${raced[@]/#/-e}")
PATH=$newest_postgres:$PATH go_test test -tags slow,nopartman "${plain[@]}"
PATH=$newest_postgres:$PATH go_test test "${race[@]}" "${raced[@]}"
PATH=$newest_postgres:$PATH go_test test/guards/orms ./...

# Every version of PostgreSQL gets the same SQL, so Debian's is left to CI. MySQL gets other SQL than MariaDB.
[ "$TEST_SAMPLE" != all ] || go_test test ./guards/{fence,fencepgx,postgres}
PATH=$mysql:$PATH go_test test -tags slow,mysql ./guards/{mysql,fencemysql}
