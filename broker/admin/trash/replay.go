package trash

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"warren/broker/browse"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
)

// matchesMax is the most messages that a replay may select by a header. One entry of the log names them all.
const matchesMax = 500_000

// ReplayOptions select the acknowledged messages of which a replay enqueues copies.
type ReplayOptions struct {
	Since, Until time.Time // a zero Until means the present
	To           string    // a queue of the same vhost; empty for the queue itself
	Force        bool      // replay although a limit may drop some
	Header       format.HeaderMatch
}

// Replay is a planned or started replay.
type Replay struct {
	Queue, Into *meta.Queue
	Size
	// Period is when the messages were acknowledged. It exceeds the requested one only if the queue has had to
	// merge their times.
	Period queue.Period
	// ID is set once the replay has started.
	ID uint64

	selection Selection
}

// PlanReplay counts the messages of a replay and checks their destination. It changes nothing.
func (s *Service) PlanReplay(ctx context.Context, vhost, name string, options ReplayOptions) (*Replay, error) {
	v, err := s.current(ctx)
	if err != nil {
		return nil, err
	}

	r := &Replay{Queue: v.Queue(vhost, name), Into: v.Queue(vhost, cmp.Or(options.To, name))}
	if err := r.checkQueues(vhost, name, options.To); err != nil {
		return nil, err
	}
	if !options.Until.IsZero() && options.Until.Before(options.Since) {
		return nil, mq.Errorf(mq.PreconditionFailed, "the end of the replay is before its start")
	}

	// Older messages may not be erased yet, but are no longer offered.
	period := queue.Since(max(options.Since.UnixMilli(), s.o.NowMs()-arguments.KeepAcksMs(r.Queue)))
	if !options.Until.IsZero() {
		period.ToMs = options.Until.UnixMilli()
	}
	r.selection = Selection{IsAcked: true, Period: period}

	if err := s.measureReplay(ctx, r); err != nil {
		return nil, err
	}
	if options.Header.IsSet() && r.Messages > 0 {
		if err := s.selectByHeader(ctx, r, options.Header); err != nil {
			return nil, err
		}
	}

	if options.Force || r.Messages == 0 {
		return r, nil
	}
	return r, s.checkReplayLimits(ctx, r)
}

func (s *Service) measureReplay(ctx context.Context, r *Replay) error {
	report, err := s.ask(ctx, r.Queue.ID, r.Queue.Group, Request{Action: Inspect, Selection: r.selection})
	if err != nil {
		return err
	}

	r.Size, r.Period = report.Selected, report.Period
	r.selection.Period.ToMs = min(r.selection.Period.ToMs, r.Period.ToMs) // the checks do not cover later acknowledgements
	return nil
}

// selectByHeader limits a measured replay to the messages with a header.
func (s *Service) selectByHeader(ctx context.Context, r *Replay, header format.HeaderMatch) error {
	var seqs []mq.Seq
	for from := mq.Seq(1); from != 0; {
		page, err := s.o.Browse(ctx, r.Queue, browse.Query{From: from, Count: matchesMax, Header: header, Acknowledged: true})
		if err != nil {
			return err
		}
		from = page.Next

		for _, m := range page.Messages {
			if m.AckedMs >= r.Period.FromMs && m.AckedMs <= r.Period.ToMs {
				seqs = append(seqs, m.Seq)
			}
		}
		if len(seqs) > matchesMax {
			return mq.Errorf(mq.PreconditionFailed, "nothing was changed, because over %d messages have that header. Replay a shorter period", matchesMax)
		}
	}

	r.selection.Among = new(queue.SeqSetOf(seqs))
	return s.measureReplay(ctx, r)
}

func (r *Replay) checkQueues(vhost, name, to string) error {
	switch {
	case r.Queue == nil:
		return meta.NoQueue(vhost, name)
	case r.Into == nil:
		return meta.NoQueue(vhost, to)
	case r.Queue.IsStream():
		return mq.Errorf(mq.PreconditionFailed, "stream '%s' in vhost '%s' needs no replay: consume it from an earlier offset", name, vhost)
	case arguments.KeepAcksMs(r.Queue) == 0:
		return mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' keeps no acknowledged messages: a durable queue does so from the time at which it gets the policy key keep-acknowledged", name, vhost)
	}
	return checkDestination(r.Into)
}

func (s *Service) checkReplayLimits(ctx context.Context, r *Replay) error {
	arrival := Arrival{Size: r.Size, TTLMs: arguments.MessageTTL(r.Queue), MustStay: true}
	if arrival.TTLMs == 0 { // copies arrive faster than a consumer takes them
		arrival.TTLMs = 1
	}

	problem, err := s.findProblem(ctx, r.Into, arrival)
	problem = cmp.Or(problem, s.findQuotaProblem(r.Into.VHost, r.Size))
	if err != nil || problem == "" {
		return err
	}
	return mq.Errorf(mq.PreconditionFailed, "nothing was changed, because %s. Replay a shorter period, or use --to QUEUE or --force", problem)
}

// StartReplay starts a planned replay, and sets its ID and its number of messages.
func (s *Service) StartReplay(ctx context.Context, r *Replay) error {
	if r.Messages == 0 {
		return nil
	}

	q, id := r.Queue, rand.Uint64()|1
	report, err := s.ask(ctx, q.ID, q.Group, Request{Action: Recall, Selection: r.selection, Recall: id, VHost: q.VHost, Name: q.Name, Into: r.Into.ID})
	switch {
	case err != nil:
		return err
	case report.Recall.ID == id:
	case report.Recall.IsRunning:
		return busyError(q.VHost, q.Name)
	default:
		return mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' no longer keeps these messages", q.Name, q.VHost)
	}
	r.ID, r.Messages = id, report.Recall.Total

	from, until := time.UnixMilli(r.Period.FromMs).UTC(), time.UnixMilli(r.Period.ToMs).UTC()
	detail := fmt.Sprintf("%d messages acknowledged from %s to %s, to queue %q", r.Messages, from.Format(time.RFC3339), until.Format(time.RFC3339), r.Into.Name)
	s.o.Operator.Audit(ctx, meta.Audit{Action: "queue.replay", VHost: q.VHost, Name: q.Name, Detail: detail})
	return nil
}

// AwaitReplay waits for the end of a queue's replay with an ID, and returns its last known progress. That is zero if a
// later undo or replay has replaced it. If ctx ends first, the error is ErrStillRunning.
func (s *Service) AwaitReplay(ctx context.Context, q *meta.Queue, id uint64) (progress Progress, err error) {
	err = poll(ctx, func() (bool, error) {
		report, err := s.ask(ctx, q.ID, q.Group, Request{Action: Observe})
		switch {
		case err != nil:
			return false, nil // an election does not stop the replay
		case report.Recall.ID == id:
			progress = report.Recall
			return !progress.IsRunning, nil
		case s.o.Meta.View().QueueByID(q.ID) == nil:
			return false, mq.Errorf(mq.PreconditionFailed, "the replay has stopped, because queue '%s' was deleted", q.Name)
		}

		progress = Progress{}
		return true, nil
	})

	if err == nil && progress.Sent < progress.Total {
		err = mq.Errorf(mq.PreconditionFailed, "the replay has omitted up to %d of %d messages, because they were erased or its destination was deleted", progress.Total-progress.Sent, progress.Total)
	}
	return progress, err
}
