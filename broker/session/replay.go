package session

import (
	"context"
	"slices"

	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
)

const (
	// historyBytesMax is the largest history that a leader returns.
	historyBytesMax = 16 << 20
	// replayBytesMax allows two histories of that size in memory at a time. Replays do not use the memory
	// account for handovers, because a replay keeps its memory while a destination is unavailable.
	replayBytesMax = 2 * historyBytesMax
)

// replay publishes the latest messages of an exchange through a new binding,
// and returns when they have arrived.
func (s *Session) replay(ctx context.Context, x *meta.Exchange, binding meta.Binding) error {
	history := s.home.meta.View().InternalQueueOf(x.VHost, x.Name)
	if history == nil {
		return nil
	}
	if err := s.home.Outboxes.AwaitResults(ctx, history.Group); err != nil { // so that the history includes this client's earlier publishes
		return err
	}
	if err := s.home.replayAccount.Reserve(ctx, historyBytesMax); err != nil {
		return err
	}

	recent, err := peer.CallRecent.Send(ctx, s.home.peers.ToQueue(history.ID, peer.In(history.Group), nil), struct{}{})
	bytes := int64(0)
	for _, r := range recent {
		bytes += int64(len(r.Content))
	}
	s.home.replayAccount.Add(bytes)
	s.home.replayAccount.Release(historyBytesMax)
	defer s.home.replayAccount.Release(bytes)
	if err != nil {
		return err
	}
	reached := map[mq.QueueID]bool{}
	for _, r := range recent {
		content := slices.Clone(r.Content)
		m := route.Message{Flags: r.Flags, Priority: r.Priority, Content: content, TTLMs: format.TTL(content)}
		targets, err := s.home.router.Through(s.home.meta.View(), &binding, content)
		if err != nil {
			return err
		}
		m.NowMs = s.home.nowMs()
		for i := range targets {
			if err := s.sendToTarget(ctx, &targets[i], &m, outbox.Waiter{}, false); err != nil {
				return err
			}
			for _, id := range targets[i].Queues {
				reached[id] = true
			}
		}
	}
	return s.awaitResultsFor(ctx, reached)
}

// awaitResultsFor waits for the results of the messages that this node has sent to the queues. It checks
// their current groups, because a queue moves only after its former group has returned all results.
func (s *Session) awaitResultsFor(ctx context.Context, queues map[mq.QueueID]bool) error {
	var groups []mq.GroupID
	v := s.home.meta.View()
	for id := range queues {
		if q := v.QueueByID(id); q != nil {
			groups = append(groups, q.Group)
		}
	}
	slices.Sort(groups)
	for _, g := range slices.Compact(groups) {
		if err := s.home.Outboxes.AwaitResults(ctx, g); err != nil {
			return err
		}
	}
	return nil
}
