// Package chart tests the Helm chart by running the commands of docs/deploy.md, as printed, on real Kubernetes nodes.
// The tests require root, the programs of scripts/install-test-tools, and the git history:
//
//	go -C test/kubernetes/chart test -tags kubernetes -timeout 1h -v -run TestPlannedWork/Scale
//
// Each subtest can run alone. With -artifacts, the nodes' logs are kept.
package chart
