// Package chart tests the Helm chart by running the commands of docs/deploy.md, as printed, against a real Kubernetes
// control plane. Package kubelet runs the pods. The tests require root, bubblewrap and the git history:
//
//	go -C deploy/kubetest/chart test -tags kubernetes -timeout 1h -v -run TestPlannedWork/Scale
//
// Each subtest can run alone. With -artifacts, the logs of all containers are kept.
package chart
