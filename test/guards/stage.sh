# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

# The race detector has the guards that keep their marks in this process. The others spend their time in a database.
raced=(./guards/fencehttp ./guards/files)
mapfile -t plain < <(packages test ./guards/... | grep -vxF "${raced[@]/#/-e}")
go_test test "${plain[@]}"
go_test test "${race[@]}" "${raced[@]}"
generate
go_test test/guards/orms ./...
$ci && return

PATH=$newest_postgres:$PATH go_test test -tags slow,nopartman ./guards/{fence,fencehttp,fencepgx,postgres}
PATH=$mysql:$PATH go_test test -tags slow,mysql ./guards/{mysql,fencemysql}
