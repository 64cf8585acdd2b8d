package membership

import (
	"warren/cluster/member"
)

// IsNew reports whether a readiness error comes from a node that is about to form or join its first cluster.
func IsNew(notReady string) bool { return member.IsNew(notReady) }

// AwaitsPeers reports whether a readiness error comes from a new node that can do nothing until others start.
func AwaitsPeers(notReady string) bool { return member.AwaitsPeers(notReady) }
