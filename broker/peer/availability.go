package peer

import (
	"context"
	"slices"
	"sync"
	"time"

	"warren/internal/fields"
	"warren/mq"
)

// A group is available if it has a leader that a majority of its replicas follows. The last announcement does
// not show that, because a leader that loses its majority has no successor to replace the announcement.

const (
	// successorWait is how long a leader that has resigned is still reported. A transfer of leadership takes
	// less time, so it does not appear as an outage.
	successorWait = 500 * time.Millisecond
	// electionWait is how long a group may lack a leader before it counts as unavailable.
	electionWait = 5 * time.Second
)

// Notify sends a request without a caller.
func Notify(lane Lane, to mq.NodeID, kind byte, g mq.GroupID, body []byte) {
	lane.Send(to, append(appendCall(nil, 0, kind, g), body...))
}

// Resign tells all nodes, including this one, that this node has stopped leading g. body is for the next leader.
func Resign(lane Lane, g mq.GroupID, body []byte) {
	for _, to := range append(lane.Peers(), lane.Self()) {
		Notify(lane, to, CallResigned, g, body)
	}
}

// HandleResigned handles a CallResigned. Frames arrive in order, so it ends the sender's last announced term.
func (ps *Peers) HandleResigned(from mq.NodeID, g mq.GroupID) { ps.leaders.resign(g, from) }

// ActiveLeader is like Leader, but omits a leader that has resigned. It is meant for reports and for choices
// between groups. Requests and deliveries use Leader.
func (ps *Peers) ActiveLeader(g mq.GroupID) (leader Leader, ok bool) {
	leader, lostAt := ps.leaders.lookupLoss(g)
	if !lostAt.IsZero() && time.Since(lostAt) >= successorWait {
		leader.Node = ""
	}
	return leader, leader.Node != ""
}

// Verify reports whether a majority of g's replicas responds to its leader now. It makes one attempt.
func (ps *Peers) Verify(ctx context.Context, g mq.GroupID) bool {
	leader, ok := ps.ActiveLeader(g)
	if !ok {
		return false
	}
	_, err := ps.calls.call(ctx, leader.Node, CallVerify, g, fields.AppendUint(nil, 0), nil)
	return err == nil
}

// Unavailable returns those of groups that are unavailable. It waits for elections until ctx ends, but not for
// a group that has lacked a leader for electionWait.
func (ps *Peers) Unavailable(ctx context.Context, groups ...mq.GroupID) (unavailable []mq.GroupID) {
	ctx, cancel := context.WithTimeout(ctx, electionWait)
	defer cancel()
	var mu sync.Mutex // guards unavailable
	var wg sync.WaitGroup
	for _, g := range groups {
		wg.Go(func() {
			if !ps.awaitAvailable(ctx, g) {
				mu.Lock()
				defer mu.Unlock()
				unavailable = append(unavailable, g)
			}
		})
	}
	wg.Wait()
	slices.Sort(unavailable)
	return unavailable
}

func (ps *Peers) awaitAvailable(ctx context.Context, g mq.GroupID) bool {
	retry := time.NewTicker(CallRetryMin)
	defer retry.Stop()
	for !ps.Verify(ctx, g) {
		if _, lostAt := ps.leaders.lookupLoss(g); !lostAt.IsZero() && time.Since(lostAt) >= electionWait {
			return false
		}
		select {
		case <-retry.C:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// ServeVerify responds to a CallVerify for a log that this node leads. It does not block.
func ServeVerify(req Request, log GroupLog) {
	go func() { // ends within electionWait
		ctx, cancel := context.WithTimeout(context.Background(), electionWait)
		defer cancel()
		if log.VerifyLeader(ctx) != nil {
			req.NotLeader()
		} else {
			req.OK(nil)
		}
	}()
}
