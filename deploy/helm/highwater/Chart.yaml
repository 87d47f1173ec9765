apiVersion: v2
name: highwater
description: A Raft cluster that issues leases, fencing tokens and sequences
type: application
version: 0.19.0
appVersion: v0.19.0
