package peer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

// Delays before a request is repeated: after a response that asks for a retry,
// and while no leader is known (an announcement ends the wait at once).
const (
	CallRetryMin = 20 * time.Millisecond
	callRetryMax = time.Second
)

// ErrGroupGone is the client error for a transient queue whose node's incarnation has ended.
var ErrGroupGone = mq.Errorf(mq.NotFound, "the node that hosted this queue is down")

// Locator returns the group to which a request goes. It is called for each attempt, because a queue may be relocated.
type Locator func() mq.GroupID

// In returns the Locator of a fixed group.
func In(g mq.GroupID) Locator { return func() mq.GroupID { return g } }

// ToNode returns the route to one node. It makes one attempt, which ends if the connection is lost.
func (ps *Peers) ToNode(id mq.NodeID) remote.Route { return ps.calls.toReplica(id, mq.MetadataGroup) }

// ToLeader returns the route to the node that leads a group. It retries until that responds or ctx is done, so a request
// may arrive more than once.
func (ps *Peers) ToLeader(group Locator) remote.Route { return ps.toLeader(group, nil) }

// ToMetadata is ToLeader for the metadata.
func (ps *Peers) ToMetadata() remote.Route { return ps.ToLeader(In(mq.MetadataGroup)) }

// ToQueue is like ToLeader, for a request that the group's shard serves. callbacks may be nil.
func (ps *Peers) ToQueue(id mq.QueueID, group Locator, callbacks *OnReply) remote.Route {
	return aboutQueue(id, ps.toLeader(group, callbacks))
}

// ToShard is like ToQueue, for a request that concerns no single queue.
func (ps *Peers) ToShard(g mq.GroupID) remote.Route { return ps.ToQueue(noQueue, In(g), nil) }

// noQueue is the queue of a request that concerns a whole shard.
const noQueue mq.QueueID = 0

// aboutQueue adds the queue with which each request to a shard begins.
func aboutQueue(id mq.QueueID, to remote.Route) remote.Route {
	return func(ctx context.Context, number uint8, appendBody func([]byte) []byte) ([]byte, error) {
		return to(ctx, number, func(dst []byte) []byte { return appendBody(fields.AppendUint(dst, uint64(id))) })
	}
}

func (ps *Peers) toLeader(group Locator, callbacks *OnReply) remote.Route {
	return func(ctx context.Context, number uint8, appendBody func([]byte) []byte) ([]byte, error) {
		for {
			g := group()
			if ps.isGroupGone(g) {
				return nil, ErrGroupGone
			}

			leader, known, changed := ps.leaders.lookup(g)
			wait := callRetryMax
			if known {
				call := ps.calls.start(pendingCall{to: leader.Node, group: g, toLeader: true, callbacks: callbacks}, number, appendBody)
				response, err := call.wait(ctx)
				if !errors.Is(err, errRetry) {
					return response, ps.ClientError(ctx, g, err)
				}
				wait = CallRetryMin
			}

			retry := time.NewTimer(wait)
			select {
			case <-changed:
			case <-retry.C:
			case <-ctx.Done():
			}
			retry.Stop()
			if ctx.Err() != nil {
				return nil, ps.ClientError(ctx, g, ctx.Err())
			}
		}
	}
}

// ToQueueLarge is like ToQueue, for a response that may exceed a frame; see Request.OKLarge.
func (ps *Peers) ToQueueLarge(id mq.QueueID, group Locator) remote.Route {
	return func(ctx context.Context, number uint8, appendBody func([]byte) []byte) ([]byte, error) {
		var whole []byte
		var body *Body
		callbacks := &OnReply{
			Accept: func(from mq.NodeID, r []byte) bool {
				whole, body = readLargeResponse(from, r)
				return true
			},
			Late: func(from mq.NodeID, r []byte) {
				if _, body := readLargeResponse(from, r); body != nil {
					ps.Release(body)
				}
			},
		}
		if _, err := ps.ToQueue(id, group, callbacks)(ctx, number, appendBody); err != nil {
			return nil, err
		}
		if body == nil {
			return whole, nil
		}

		content, err := ps.Fetch(ctx, body)
		if err != nil {
			return nil, fmt.Errorf("messages of a queue: %w", err)
		}
		return content.Body(), nil
	}
}

// readLargeResponse returns either the bytes of a response or a reference to them.
func readLargeResponse(from mq.NodeID, response []byte) ([]byte, *Body) {
	p := fields.Read(response)
	if p.Byte() == GotLent {
		return nil, ReadBody(from, &p)
	}
	return p.Rest(), nil
}

// NotifyQueue sends the shard of g on a node a request that has no response.
func (ps *Peers) NotifyQueue[R any](to mq.NodeID, g mq.GroupID, id mq.QueueID, call remote.Call[R, struct{}], request R) {
	head := fields.AppendUint(appendCall(nil, noCaller, call.Number(), g), uint64(id))
	ps.Send(to, call.AppendRequest(head, request))
}

// Barrier blocks until the frames that a node has sent to this one so far are handled or lost, or ctx is
// done. The node need not lead g: any response follows those frames.
func (ps *Peers) Barrier(ctx context.Context, to mq.NodeID, g mq.GroupID) {
	_, _ = CallBarrier.Send(ctx, aboutQueue(noQueue, ps.calls.toReplica(to, g)), Barrier{})
}
