# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

go_test kube ./...
$ci && return

scripts/check-chart
go_test test/kubernetes -tags kubernetes ./controlplane
go_test test/kubernetes/kube -tags kubernetes ./...
base_images
go_test test/kubernetes/chart -tags kubernetes .
