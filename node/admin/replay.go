package admin

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strconv"
	"time"

	"warren/broker/admin/trash"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// Replay starts to enqueue copies of a queue's acknowledged messages, and waits a few seconds for them.
func (s Trash) Replay(ctx context.Context, caller api.Caller, q *meta.Queue, o api.ReplayOptions) (api.Replay, error) {
	r, err := s.planReplay(ctx, caller, q, o)
	if err != nil {
		return api.Replay{}, err
	}
	if r.Messages == 0 {
		return api.Replay{}, nil
	}

	out := api.Replay{Messages: r.Messages, Bytes: r.BodyBytes, FromMs: r.Period.FromMs, UntilMs: r.Period.ToMs}
	if o.DryRun {
		return out, nil
	}
	if err := s.Broker.Trash().StartReplay(ctx, r); err != nil {
		return api.Replay{}, err
	}

	out.ID, out.Messages = strconv.FormatUint(r.ID, 16), r.Messages
	out.Remaining, err = s.awaitReplay(ctx, q, r.ID, r.Messages)
	return out, err
}

func (s Trash) planReplay(ctx context.Context, caller api.Caller, q *meta.Queue, o api.ReplayOptions) (*trash.Replay, error) {
	rights, err := s.newRights(ctx, caller)
	if err != nil {
		return nil, err
	}
	g, err := rights.grant(ctx, q.VHost)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(g.Take(ctx, q), rights.checkSend(g, q.VHost, q.Name, cmp.Or(o.To, q.Name))); err != nil {
		return nil, err
	}

	options := trash.ReplayOptions{Since: time.UnixMilli(max(o.SinceMs, rights.ownSinceMs())), To: o.To, Force: o.Force, Header: o.Header}
	if o.UntilMs != math.MaxInt64 {
		options.Until = time.UnixMilli(o.UntilMs)
	}

	r, err := s.Broker.Trash().PlanReplay(ctx, q.VHost, q.Name, options)
	if err == nil && r.Queue.ID != q.ID { // the permissions were checked for q
		return nil, meta.NoQueue(q.VHost, q.Name)
	}
	return r, err
}

// AwaitReplay waits a few seconds for a replay of a queue, and returns how many copies have not been sent. That is
// lastRemaining if the queue's leader has not answered.
func (s Trash) AwaitReplay(ctx context.Context, caller api.Caller, q *meta.Queue, id string, lastRemaining uint64) (uint64, error) {
	number, err := strconv.ParseUint(id, 16, 64)
	if err != nil {
		return 0, mq.Errorf(mq.PreconditionFailed, "%q is not the ID of a replay", id)
	}

	g, err := newPermit(s.Broker, caller, q.VHost).Check(ctx)
	if err != nil {
		return 0, err
	}
	if err := g.Take(ctx, q); err != nil {
		return 0, err
	}
	return s.awaitReplay(ctx, q, number, lastRemaining)
}

func (s Trash) awaitReplay(ctx context.Context, q *meta.Queue, id, lastRemaining uint64) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, recallWait)
	defer cancel()

	progress, err := s.Broker.Trash().AwaitReplay(ctx, q, id)
	switch {
	case !errors.Is(err, trash.ErrStillRunning):
		return 0, err
	case progress.ID != id:
		return lastRemaining, nil
	}
	return progress.Total - progress.Sent, nil
}
