# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

go run github.com/compose-spec/compose-go/v2/cmd@v2.18.0 docker-compose.yml > /dev/null
GOCACHE_RELEASE=$(release_cache) test/release/check-release
