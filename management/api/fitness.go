package api

// Unfit describes a node that leaves the leadership of Raft groups to fitter nodes.
type Unfit struct {
	Reason UnfitReason `json:"reason"`
	// Recovering is set if the reason has ended, but the node has not yet been well for long enough.
	Recovering bool `json:"recovering,omitempty"`
}

// UnfitReason is why a node is unfit to lead.
type UnfitReason string

// The reasons. Later versions may add others.
const (
	UnfitDiskAlarm   UnfitReason = "disk_alarm"
	UnfitMemoryAlarm UnfitReason = "memory_alarm"
	UnfitNoCommits   UnfitReason = "no_commits"
	UnfitSlowDisk    UnfitReason = "slow_disk"
	UnfitStalls      UnfitReason = "stalls"
)
