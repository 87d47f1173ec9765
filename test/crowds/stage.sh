# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

# Beside other tests, hundreds of TLS handshakes at once outlast the proxy's time limits.
go_test test ./guards/fencehttp/conversations -crowds
