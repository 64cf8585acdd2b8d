package node

import (
	"errors"

	"warren/cluster/rpc"
)

// The small requests that nodes make of each other.
const (
	callApplied         = rpc.KindNode + iota // how far a group's log is applied
	callConnections                           // which clients are connected
	callCloseConnection                       // close one
	callChannels                              // which channels they have open
	callConsumers                             // and which consumers
	callFigures                               // how the node is
	callTrends                                // what it knows of the past of some things
	callRanking                               // what a number is for all queues that it leads
	callMoves                                 // which messages it moves
	callCancelMove                            // and that it should not go on
	callRefusals                              // what it has not let somebody do
	callExpelled                              // whether the one who asks was removed from the cluster
	callOutside                               // or from a group
	callRecovering                            // whether it has a plan of a recovery
)

// answer says what this node does with the requests of others. Before the
// cluster starts.
func (n *Node) answer() {
	n.cluster.OnJoin(n.admit)
	n.cluster.OnCall(callApplied, n.groups.OnApplied)
	n.cluster.OnCall(callConnections, n.onConnections)
	n.cluster.OnCall(callCloseConnection, n.onCloseConnection)
	n.cluster.OnCall(callChannels, n.onChannels)
	n.cluster.OnCall(callConsumers, n.onConsumers)
	n.cluster.OnCall(callFigures, n.onFigures)
	n.cluster.OnCall(callTrends, n.onTrends)
	n.cluster.OnCall(callRanking, n.onRanking)
	n.cluster.OnCall(callMoves, n.onMoves)
	n.cluster.OnCall(callCancelMove, n.onCancelMove)
	n.cluster.OnCall(callRefusals, n.onRefusals)
	n.cluster.OnCall(callExpelled, n.onExpelled)
	n.cluster.OnCall(callOutside, n.groups.OnOutside)
	n.cluster.OnCall(callRecovering, n.onRecovering)
}

var errMalformed = errors.New("malformed request or answer")
