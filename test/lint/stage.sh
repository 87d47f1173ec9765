# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

# unchanged MODULE succeeds if its files are as in the last release, which passed the full stages. It ignores the required
# version of Highwater, which changes after every release, and Markdown pages and the comments that name one.
unchanged() {
  local release changes
  release=$(sed -n 's/^var Releases = .*"\(.*\)"}$/\1/p' internal/testkit/testbin/testbin.go)
  changes=$(git diff -I 'github.com/highwater/highwater v' -I '^(//|#) .*\.md' "$release" -- "$1" ':!*.md') || return
  [ -z "$changes$(git ls-files --others --exclude-standard -- "$1" ':!*.md')" ]
}

generate

# One module is generated, and one only pins versions. Stage bench lints its own, because that needs etcd's libraries.
# Kubernetes's libraries take as long to analyse as everything else, so CI lints their users only after a change.
for module in . $(files '*/go.mod' ':!test/clients/generated' ':!test/kubernetes/tools' ':!test/bench' | xargs dirname); do
  if $ci && grep -q k8s.io/ "$module/go.mod" && unchanged "$module"; then
    echo "$module is unchanged, and not linted"
  else
    scripts/lint-go "$module"
  fi
done

# Scripts of the first release predate this check.
git diff --name-only --no-renames --diff-filter=A f211aba -- scripts deploy test cmd/highwater/internal/apply/remote \
  ':!*/testdata/*' | xargs grep -lE '^#!.*sh$|^# shellcheck shell=' | xargs shellcheck -x .ci/run
$ci || PATH=$PATH:/var/cache/highwater/actionlint/bin actionlint
