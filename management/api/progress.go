package api

// Progress is what a node has observed over time about its replicas and about the queues that it leads.
type Progress struct {
	Replicas []ReplicaProgress `json:"replicas,omitempty"`
}

// ReplicaProgress describes one node's replica of a Raft group.
type ReplicaProgress struct {
	Group  uint64   `json:"group"`
	Voters []string `json:"voters,omitempty"` // node IDs, in the configuration that the replica has applied
	// EarlierCommit is the replica's commit index of a few seconds ago. Every replica that keeps up has that
	// entry, however busy the group is.
	EarlierCommit uint64 `json:"earlier_commit,omitempty"`
	// UncommittedMs is how long the replica has led the group with entries to commit, and has committed none.
	UncommittedMs int64 `json:"uncommitted_ms,omitempty"`
	// ChangingMs is how long the same voters have differed from the group's desired replicas.
	ChangingMs int64 `json:"changing_ms,omitempty"`
}
