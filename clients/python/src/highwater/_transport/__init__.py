"""Requests to a cluster: their encoding, connections, retries and failover."""
