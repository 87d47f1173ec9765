# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

# Each target is bounded by a count: with a time limit, go test can fail on a busy machine. Only the package under test
# is instrumented, whereas go test -fuzz would recompile every dependency.
log=$work/fuzz.log
for package in $(git grep --untracked -l '^func Fuzz' -- '*_test.go' | xargs dirname | sort -u); do
  go -C "$package" test -c -ldflags=-w -gcflags=-d=libfuzzer -o "$work/fuzz.test"
  "$work/fuzz.test" -test.list '^Fuzz' | while read -r target; do
    echo "$package $target"
    env -C "$package" "$work/fuzz.test" -test.run '^$' -test.fuzz "^$target\$" -test.fuzzcachedir "$work/corpus" \
      -test.fuzztime "${HIGHWATER_FUZZTIME:-1000x}" > "$log" 2>&1 || fail "$(cat "$log")"
  done
done
