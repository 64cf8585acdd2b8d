package rpc

// Kinds of calls below KindNode are the cluster's own.
const (
	KindPrepare uint8 = 1 + iota
	KindCommit
	KindStatus
	KindJoin
	KindBook
	KindReplica
	KindOpen
	KindPace
	KindVoid
	KindAdmit // KindJoin of a node that says which feature level it knows
	KindForgotten
	KindReplicating
	KindPasses
	KindAllow
)

// KindNode is the first kind that OnCall takes.
const KindNode uint8 = 16
