package transport

import (
	"errors"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Health determines what a replica may do in its group. The group sets it, and the transport, through which
// every request passes, enforces it.
type Health struct {
	State atomic.Int32
	// LacksSpace means that the disk had no space for the latest entries or snapshot.
	LacksSpace atomic.Bool
	// RefusedBytes is then what the snapshot would have written, or 0 for entries.
	RefusedBytes atomic.Int64
}

const (
	// Healthy: no restrictions.
	Healthy int32 = iota
	// Damaged: the log is intact, so the replica's votes and acknowledgements are valid, but the state
	// machine has lost data. The replica must not lead.
	Damaged
	// Rebuilding: the replica may have lost entries that it acknowledged. It acknowledges new entries, but
	// neither votes nor campaigns.
	Rebuilding
	// LogLost: the log is damaged. The replica does nothing.
	LogLost
)

var (
	// ErrMustNotLead rejects a request that would make this node the leader.
	ErrMustNotLead = errors.New("this replica is damaged or being rebuilt, and must not lead")
	errLogDamaged  = errors.New("the log of this replica is damaged")
)

func (h *Health) MayVote() bool { return h.State.Load() < Rebuilding }
func (h *Health) MayLead() bool { return h.State.Load() == Healthy }

// Degrade sets the state to the given one if that is more severe, and reports whether the state changed.
func (h *Health) Degrade(state int32) bool {
	for {
		current := h.State.Load()
		if current >= state {
			return false
		}
		if h.State.CompareAndSwap(current, state) {
			return true
		}
	}
}

// CheckRequest reports whether a request must not reach Raft, and if so returns the response to it.
func (h *Health) CheckRequest(cmd any, header raft.RPCHeader) (r raft.RPCResponse, refused bool) {
	state := h.State.Load()
	if state == Healthy {
		return r, false
	}
	switch cmd.(type) {
	case *raft.RequestVoteRequest:
		return raft.RPCResponse{Response: &raft.RequestVoteResponse{RPCHeader: header}}, state >= Rebuilding
	case *raft.RequestPreVoteRequest:
		return raft.RPCResponse{Response: &raft.RequestPreVoteResponse{RPCHeader: header}}, state >= Rebuilding
	case *raft.TimeoutNowRequest:
		return raft.RPCResponse{Error: ErrMustNotLead}, true
	default:
		return raft.RPCResponse{Error: errLogDamaged}, state >= LogLost
	}
}
