package session

import (
	"context"
	"slices"

	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// replay publishes the latest messages of an exchange to what has just been
// bound to it, and returns when they have arrived.
func (s *Session) replay(ctx context.Context, x *meta.Exchange, to meta.Binding) error {
	keeper := s.home.meta.View().KeeperOf(x.VHost, x.Name)
	if keeper == nil {
		return nil
	}
	if err := s.home.answered(ctx, keeper.Group); err != nil { // what this client published before belongs to it
		return err
	}
	r, err := s.home.peers.CallLeader(ctx, peer.CallRecent, keeper.Group, fields.AppendUint(nil, uint64(keeper.ID)))
	if err != nil {
		return err
	}
	reached := map[mq.QueueID]bool{}
	for p := fields.Read(r); p.More(); {
		m := route.Message{Flags: p.Byte(), Priority: p.Byte()}
		content, sound := mq.ParseContent(slices.Clone(p.Bytes()))
		if !sound || p.Err() != nil {
			return peer.ErrFrame
		}
		m.Content, m.TTLMs = content, route.OwnTTL(content)
		targets, err := s.replayTargets(to, content)
		if err != nil {
			return err
		}
		m.NowMs = s.home.nowMs()
		for i := range targets {
			if err := s.send(ctx, &targets[i], &m, outbox.Waiter{}); err != nil {
				return err
			}
			for _, id := range targets[i].Queues {
				reached[id] = true
			}
		}
	}
	return s.home.answeredFor(ctx, reached)
}

// answeredFor waits for the messages that this node has sent to some queues. They are in the outboxes of
// the groups that have the queues now, because a queue moves only when its former group has answered.
func (h *Home) answeredFor(ctx context.Context, queues map[mq.QueueID]bool) error {
	var groups []mq.GroupID
	v := h.meta.View()
	for id := range queues {
		if q := v.QueueByID(id); q != nil {
			groups = append(groups, q.Group)
		}
	}
	slices.Sort(groups)
	for _, g := range slices.Compact(groups) {
		if err := h.answered(ctx, g); err != nil {
			return err
		}
	}
	return nil
}

// replayTargets is where a message of the past goes through a new binding.
func (s *Session) replayTargets(to meta.Binding, c mq.Content) ([]route.Target, error) {
	return s.home.router.Through(s.home.meta.View(), &to, c)
}
