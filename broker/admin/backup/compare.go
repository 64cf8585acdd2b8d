package backup

import (
	"context"

	"warren/broker/peer"
	"warren/fsm/fork"
	"warren/fsm/meta"
	"warren/mq"
)

const (
	// comparedMax limits the messages in one request.
	comparedMax = 4096
	// endsMax limits the ends in one response.
	endsMax = 1024
)

// Holds reports for each message whether it is still in its queue or stream.
func Holds(ctx context.Context, peers *peer.Peers, m Metadata, view func() *meta.View, messages []fork.Message) (held []bool, _ error) {
	before, err := m.Located(ctx)
	if err != nil {
		return nil, err
	}
	for len(messages) > 0 {
		first, n := messages[0], 1
		for n < min(len(messages), comparedMax) && messages[n].Queue == first.Queue && messages[n].StagedIn == first.StagedIn {
			n++
		}
		answers, err := askHolder(ctx, peers, view, messages[:n])
		if err != nil {
			return nil, err
		}
		after, err := m.Located(ctx)
		if err != nil {
			return nil, err
		}
		q := after.View().QueueByID(first.Queue)
		if q == nil || q.Arrived <= before.View().Index() { // otherwise its former group may have answered
			held, messages = append(held, answers...), messages[n:]
		}
		before = after
	}
	return held, nil
}

// askHolder compares messages of one queue.
func askHolder(ctx context.Context, peers *peer.Peers, view func() *meta.View, messages []fork.Message) ([]bool, error) {
	initial, exists := holderOf(view(), messages[0])
	if !exists {
		return make([]bool, len(messages)), nil // a group may still have the messages of a deleted queue
	}
	group := func() mq.GroupID {
		if g, ok := holderOf(view(), messages[0]); ok {
			return g
		}
		return initial
	}

	held, err := compareCall.Send(ctx, peers.ToLeader(group), messages)
	if err == nil && len(held) != len(messages) {
		return nil, peer.ErrFrame
	}
	return held, err
}

func holderOf(v *meta.View, m fork.Message) (_ mq.GroupID, exists bool) {
	if m.Queue.IsTransactionQueue() {
		return m.StagedIn, v.Group(m.StagedIn) != nil
	}
	q := v.QueueByID(m.Queue)
	if q == nil || isTransient(q.Group) {
		return 0, false
	}
	return q.Group, true
}

func compare(g Group, messages []fork.Message) ([]bool, error) {
	if len(messages) == 0 {
		return nil, peer.ErrFrame
	}

	ctx, cancel := context.WithTimeout(context.Background(), captureTimeout)
	defer cancel()
	return g.Holds(ctx, messages)
}

// Ends returns the ends of the queues in a group that the promotion with a fence has not activated yet.
func Ends(ctx context.Context, peers *peer.Peers, g mq.GroupID, fence uint64) (ends []fork.End, _ error) {
	for from := mq.QueueID(0); ; from = ends[len(ends)-1].Queue + 1 {
		page, err := endsCall.Send(ctx, peers.ToLeader(peer.In(g)), endsQuery{fence: fence, from: from})
		ends = append(ends, page...)
		if err != nil || len(page) < endsMax {
			return ends, err
		}
	}
}
