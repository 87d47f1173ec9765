# shellcheck shell=bash disable=SC2154,SC2164 # scripts/test-stages sources this file

go_test kube ./...
go_test test/kubernetes ./...
$ci && return

schemas=$(go mod download -json sigs.k8s.io/kubectl-validate@v0.0.4 | sed -n 's/^.*"Dir": "\(.*\)".*/\1/p')
scripts/check-manifest "$schemas/pkg/openapiclient/builtins/1.30" docs/deploy/kubernetes.yaml
scripts/check-manifest "$schemas/pkg/openapiclient/builtins/1.30" docs/deploy/proxy.yaml
scripts/check-chart
go_test test/kubernetes -tags kubernetes ./controlplane
# These are the compiler flags of the control plane, so that client-go is compiled once.
go_test test/kubernetes/kube '-gcflags=all=-N -l -dwarf=false' -gcflags=std= -tags kubernetes ./...
base_images
go_test test/kubernetes/chart -tags kubernetes ./...
