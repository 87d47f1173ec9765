// Package server runs a node for highwater serve, and a cluster in one process for highwater dev. It connects packages
// cluster and httpapi, and supplies what a node takes from its machine: ports, certificates, API keys, the audit log,
// metrics and the memory limit.
package server
