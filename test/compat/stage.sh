# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

go_test test ./compat/...
if $ci; then scripts/apidiff latest; else scripts/apidiff; fi
