package admin

import (
	"context"
	"errors"
	"maps"
	"slices"

	"warren/broker/admin/deadletter"
	"warren/broker/browse"
	"warren/broker/route/address"
	"warren/broker/topology/permit"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// DeadLetters counts the dead letters in those of the given queues that the caller may read. It scans the
// queues that a dead-letter exchange routes to, and only probes the others, unless scanAll is set.
func (s Messages) DeadLetters(ctx context.Context, caller api.Caller, queues []*meta.Queue, scanAll bool) (api.Inbox, error) {
	out := api.Inbox{Groups: []api.DeadLetterGroup{}, Queues: []api.DeadLetterQueue{}, Complete: true}
	queues = slices.DeleteFunc(slices.Clone(queues), (*meta.Queue).IsStream) // messages cannot be removed from a stream
	readable, refused, err := s.filterReadable(ctx, caller, queues)
	if err != nil {
		return out, err
	}
	out.Unreadable = refused
	isTarget := address.DeadLetterTargets(s.Broker.View(), slices.Values(readable))
	for _, q := range readable {
		isTarget[q.ID] = isTarget[q.ID] || scanAll
	}
	for _, r := range s.Broker.Inbox().Scan(ctx, readable, isTarget) {
		if hasCode(r.Err, mq.NotFound) && s.Broker.View().QueueByID(r.Queue.ID) == nil {
			continue // deleted during the scan
		}
		out.Complete = out.Complete && r.Complete
		if !r.Listed {
			continue
		}
		out.Queues = append(out.Queues, toAPIDeadLetterQueue(&r))
		for i := range r.Groups {
			out.Groups = append(out.Groups, toAPIDeadLetterGroup(&r, &r.Groups[i]))
		}
	}
	return out, nil
}

// filterReadable returns the queues that the caller may read, and the number of queues that its permissions
// exclude.
func (s Messages) filterReadable(ctx context.Context, caller api.Caller, queues []*meta.Queue) (readable []*meta.Queue, refusedCount int, err error) {
	var grant *permit.Grant
	var vhostErr error
	for i, q := range queues {
		if i == 0 || q.VHost != queues[i-1].VHost {
			grant, vhostErr = newPermit(s.Broker, caller, q.VHost).Check(ctx)
		}
		if err = vhostErr; err == nil {
			err = grant.Take(ctx, q)
		}
		switch {
		case err == nil:
			readable = append(readable, q)
		case hasCode(err, mq.AccessRefused), hasCode(err, mq.NotAllowed):
			refusedCount++
		case !hasCode(err, mq.NotFound) && !hasCode(err, mq.ResourceLocked): // deleted, or exclusive to a connection
			return nil, 0, err
		}
	}
	return readable, refusedCount, nil
}

func hasCode(err error, code mq.Code) bool {
	e, ok := errors.AsType[*mq.Error](err)
	return ok && e.Code == code
}

func toAPIDeadLetterQueue(r *deadletter.Report) api.DeadLetterQueue {
	q := api.DeadLetterQueue{VHost: r.Queue.VHost, Name: r.Queue.Name, State: "partial"}
	switch {
	case r.Err != nil:
		q.State, q.Reason = "unavailable", r.Err.Error()
		if e, ok := errors.AsType[*mq.Error](r.Err); ok {
			q.Reason = e.Text
		}
	case r.Complete:
		q.State = "counted"
	}
	if r.Complete || r.Scanned > 0 {
		q.Scanned, q.Messages, q.Unverified = &r.Scanned, &r.Messages, &r.Unverified
	}
	return q
}

func toAPIDeadLetterGroup(r *deadletter.Report, g *deadletter.Group) api.DeadLetterGroup {
	out := api.DeadLetterGroup{
		VHost: r.Queue.VHost, Queue: r.Queue.Name, QueueID: api.QueueID(r.Queue), Origin: g.Origin, Reason: g.Reason,
		Count: g.Count, Exact: r.Complete, FirstMs: g.FirstMs, LastMs: g.LastMs, FirstPosition: uint64(g.First), LastPosition: uint64(g.Last),
		Samples: make([]api.DeadLetterSample, len(g.Samples)),
	}
	for i, s := range g.Samples {
		sample := api.DeadLetterSample{Position: uint64(s.Seq), TimeMs: s.DiedMs, RoutingKey: s.Key, PayloadBytes: s.BodyBytes}
		sample.Payload, sample.PayloadEncoding = api.PayloadStart(s.Body, s.BodyBytes)
		sample.PayloadText = api.PayloadText(s.Body, s.BodyBytes)
		out.Samples[i] = sample
	}
	return out
}

// A sample has sampleRun consecutive messages from each of sampleParts parts of a queue, and the newest ones.
const sampleParts, sampleRun = 4, 4

// SampleMessages counts the dead letters among a few messages from all parts of a queue. Its cost does not
// depend on the queue's length. It reveals no content, and checks no permission.
func (s Messages) SampleMessages(ctx context.Context, q *meta.Queue) (sample api.MessageSample, err error) {
	seen := map[mq.Seq]bool{}
	read := func(query browse.Query) error {
		query.Count, query.Stored = sampleRun, true
		page, err := s.Broker.Browse(ctx, q, query)
		for _, m := range page.Messages {
			if seen[m.Seq] {
				continue
			}
			seen[m.Seq] = true
			if cause, _, ok := browse.Death(m.Content, q.Name); ok && m.DeadLetter {
				if sample.DeadLetters++; cause.Reason == string(address.TimedOut) {
					sample.Expired++
				}
			}
		}
		return err
	}
	if err := errors.Join(read(browse.Query{}), read(browse.Query{Newest: true})); err != nil || len(seen) < 2*sampleRun {
		sample.Messages = len(seen)
		return sample, err
	}
	seqs := slices.Sorted(maps.Keys(seen))
	first, last := seqs[0], seqs[len(seqs)-1]
	for part := mq.Seq(1); part < sampleParts && err == nil; part++ {
		err = read(browse.Query{From: first + (last-first)*part/sampleParts})
	}
	sample.Messages = len(seen)
	return sample, err
}
