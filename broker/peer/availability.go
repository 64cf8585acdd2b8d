package peer

import (
	"context"
	"slices"
	"sync"
	"time"

	"warren/internal/fields"
	"warren/internal/remote"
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

var (
	// CallVerify responds once a majority of the replicas has confirmed the shard's leader.
	CallVerify = remote.New(KindVerify, fields.Nothing, fields.Nothing)
	// CallResigned tells a node that the sender has stopped leading a group. It has no response.
	CallResigned = remote.New(KindResigned, (*Resignation).layout, fields.Nothing)
)

// Resignation is what the leader of a term leaves to the next one. That of the metadata is empty.
type Resignation struct {
	Term   uint64
	Queues []QueueUndelivered
}

// QueueUndelivered is the list of one queue.
type QueueUndelivered struct {
	Queue mq.QueueID
	Undelivered
}

func (r *Resignation) layout(c *fields.Codec) {
	if !c.Follows(r.Term != 0) {
		return
	}

	c.Uint(&r.Term)
	c.ToEnd(&r.Queues, func(q *QueueUndelivered, c *fields.Codec) {
		c.Uint(&q.Queue)
		q.Undelivered.layout(c)
	})
}

// Resign tells all nodes, including this one, that this node has stopped leading g.
func Resign(lane Lane, g mq.GroupID, r Resignation) {
	for _, to := range append(lane.Peers(), lane.Self()) {
		lane.Send(to, CallResigned.AppendRequest(appendCall(nil, noCaller, CallResigned.Number(), g), r))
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
	_, err := CallVerify.Send(ctx, aboutQueue(noQueue, ps.calls.toReplica(leader.Node, g)), struct{}{})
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
			req.Done()
		}
	}()
}
