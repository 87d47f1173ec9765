// Package tests runs package kube, its guard and the example controller against real Kubernetes API servers and
// Highwater nodes. The tests carry the build tag kubernetes; scripts/test-all kubernetes runs them.
package tests
