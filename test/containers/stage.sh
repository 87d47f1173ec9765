# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

engine=$PWD/test/kubernetes/testbed/engine
go_test test -exec "$engine" -tags docker ./compat/tenancy
base_images
GO_IMAGE=highwater.invalid/golang POSTGRES_IMAGE=highwater.invalid/postgres "$engine" test/containers/check-compose
