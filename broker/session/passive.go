package session

import (
	"context"
	"time"

	"warren/mq"
)

// drainPoll is how often Drain looks for sessions.
const drainPoll = 10 * time.Millisecond

// checkServing returns why this node may have no sessions, or nil.
func (r *registry) checkServing() *mq.Error {
	v := r.meta.View()
	if err := v.PassiveError(); err != nil {
		return err
	}
	if r.incarnation.Load() < v.Site().Fence {
		return mq.Errorf(mq.ConnectionForced, "this cluster was promoted, and this node is not ready yet: try again")
	}
	return nil
}

func (r *registry) closeUnlessServing() {
	if err := r.checkServing(); err != nil {
		r.forEach(func(s *Session) { s.interrupt(err) })
	}
}

// Drain waits until the sessions of a passive cluster have ended, and all that they have sent is committed.
func (h *Home) Drain(ctx context.Context) error {
	for !h.meta.View().IsPassive() || h.sessions.size() > 0 {
		select {
		case <-time.After(drainPoll):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	h.FinishPublishes(ctx)
	for _, g := range h.meta.View().Groups() {
		if err := h.Outboxes.AwaitResults(ctx, g.ID); err != nil {
			return err
		}
	}
	return nil
}
