package rpc

import "warren/internal/remote"

// Call kinds below KindNode are reserved for package cluster.
const (
	KindBetterWithout remote.Kind = iota // see mtu.Checker.IsBetterWithout
	KindPrepare
	KindCommit
	KindStatus
	_ // retired
	KindAddresses
	KindReplica
	KindOpen
	KindPingInterval
	KindInvalidateAcks
	KindAdmit
	KindForgotten
	KindReplicating
	KindPasses
	KindAllow
	KindEcho
)

// KindNode is the first kind that Cluster.OnCall accepts.
const KindNode remote.Kind = 16
