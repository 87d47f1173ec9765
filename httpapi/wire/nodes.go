package wire

// AddNode is the body of POST /v1/cluster/nodes.
type AddNode struct {
	ID string `json:"id"`
	// Instance is the instance ID of the node's data directory, in 32 hexadecimal digits.
	Instance    string `json:"instance"`
	ClusterAddr string `json:"cluster_addr"`
	HTTPAddr    string `json:"http_addr,omitzero"`
}

// Added is the response to POST /v1/cluster/nodes. It names the cluster that the node has joined.
type Added struct {
	ClusterID string `json:"cluster_id"`
	ID        string `json:"id"`
}

// Removed is the response to DELETE /v1/cluster/nodes/{id}.
type Removed struct {
	Removed bool `json:"removed"`
}

// MoveLeader is the body of POST /v1/cluster/leader.
type MoveLeader struct {
	Node string `json:"node,omitzero"` // the ID of the new leader; if absent, any node but the current leader
}

// Leads is the response to POST /v1/cluster/leader.
type Leads struct {
	Leader string `json:"leader"`
}

// Resumed is the response to DELETE /v1/node/pause.
type Resumed struct {
	Node      string `json:"node"`
	WasPaused bool   `json:"was_paused"`
}
