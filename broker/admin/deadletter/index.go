package deadletter

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"
	"unique"

	"warren/broker/browse"
	"warren/fsm/meta"
	"warren/mq"
)

// A message never changes, and a new one gets a higher position than all before it. An index therefore reads the
// headers of each message once. Later scans ask only for positions, to find the messages that have left, and
// only if the queue has changed.

const (
	// queueEntriesMax is how many of a queue's oldest messages are counted.
	queueEntriesMax = 100_000
	// nodeEntriesMax limits all indexes together to about 32 MB. Beyond it, each queue gets only headersPage
	// entries.
	nodeEntriesMax = 1_000_000
	// causesMax is the number of distinct causes at which the indexing of a queue stops.
	causesMax = 100

	headersPage   = 1000   // messages per request for headers
	positionsPage = 10_000 // messages per request for positions

	// A queue that is not a dead-letter destination can still hold dead letters, after a policy change. It is
	// indexed if one is among its probeMessages oldest messages, which are read once per probeInterval.
	probeMessages = 10
	probeInterval = time.Minute

	samplesMax  = 3 // per group
	sampleBytes = 256

	// After an update that took longer than slowUpdate, the next is delayed by backoffFactor times as long.
	// That bounds the load on a leader, regardless of the number of users.
	slowUpdate    = 250 * time.Millisecond
	backoffFactor = 3
)

type entry struct {
	seq                     mq.Seq
	deadLetteredMs          int64
	cause                   unique.Handle[browse.Cause]
	isDeadLetter            bool // deadLetteredMs and cause are set
	isUnverified, isLeaving bool
}

// queueExtent summarises a queue. If it is unchanged, the queue has the same messages.
type queueExtent struct {
	newestSeq    mq.Seq
	messageCount uint64
}

// index describes the oldest messages of one queue.
type index struct {
	inbox     *Inbox
	expiry    *time.Timer  // guarded by inbox.mu
	updatedNs atomic.Int64 // the time of the last update

	sem        chan struct{} // a semaphore that guards the fields below
	entries    []entry       // sorted by position; no message is skipped
	extent     queueExtent   // the queue's extent when the entries were last verified
	complete   bool          // the entries reach extent.newestSeq
	lastReport Report
	nextUpdate time.Time
}

// fillReport updates the index, if an update is due and the deadline has not passed, and then fills in r.
func (x *index) fillReport(ctx context.Context, r *Report, deadline time.Time) {
	select {
	case x.sem <- struct{}{}:
	default:
		select {
		case x.sem <- struct{}{}:
		case <-ctx.Done():
			return
		}
	}
	defer func() { <-x.sem }()
	q, isTarget, start := r.Queue, r.Listed, time.Now()
	if start.Before(deadline) && (!start.Before(x.nextUpdate) || isTarget && !x.lastReport.Listed) {
		next := x.update(ctx, q, isTarget, deadline)
		if next.Err != nil && ctx.Err() == context.Canceled {
			return // the caller canceled; the queue may well be available
		}
		x.lastReport = next
		x.updatedNs.Store(start.UnixNano())
		switch took := time.Since(start); {
		case !next.Listed && next.Err == nil:
			x.nextUpdate = start.Add(probeInterval)
		case took > slowUpdate:
			x.nextUpdate = time.Now().Add(backoffFactor * took)
		default:
			x.nextUpdate = time.Time{}
		}
	}
	if x.lastReport.Listed || !isTarget {
		*r = x.lastReport
		r.Queue = q
	}
}

// update returns a new report. After an error the entries remain valid for the next update.
func (x *index) update(ctx context.Context, q *meta.Queue, isTarget bool, deadline time.Time) Report {
	isDeadLetter := func(e entry) bool { return e.isDeadLetter }
	if !isTarget && !slices.ContainsFunc(x.entries, isDeadLetter) {
		x.setEntries(nil)
		page, err := x.inbox.queues.Browse(ctx, q, browse.Query{Count: probeMessages, Stored: true})
		if err != nil || !slices.ContainsFunc(page.Messages, func(m browse.Message) bool { return m.DeadLetter }) {
			return Report{Complete: err == nil, Err: err}
		}
	}
	if err := x.syncEntries(ctx, q, deadline); err != nil {
		return Report{Listed: true, Err: err}
	}
	r := x.summarize()
	if err := x.fillSamples(ctx, q, r.Groups, deadline); err != nil {
		return Report{Listed: true, Err: err}
	}
	return r
}

// syncEntries removes the entries of messages that have left, and adds those of further messages.
func (x *index) syncEntries(ctx context.Context, q *meta.Queue, deadline time.Time) error {
	page, err := x.inbox.queues.Browse(ctx, q, browse.Query{Newest: true, Count: 1, Bare: true})
	if err != nil {
		return err
	}
	if len(page.Messages) == 0 {
		x.setEntries(nil)
		x.extent, x.complete = queueExtent{}, true
		return nil
	}
	st, err := x.inbox.queues.Stat(ctx, q)
	if err != nil {
		return err
	}
	if current := (queueExtent{page.Messages[0].Seq, st.Ready + st.Unacked}); current != x.extent {
		if err := x.pruneEntries(ctx, q); err != nil {
			return err
		}
		x.extent = current
	}
	return x.appendNewEntries(ctx, q, deadline)
}

func (x *index) lastSeq() mq.Seq {
	if len(x.entries) == 0 {
		return 0
	}
	return x.entries[len(x.entries)-1].seq
}

func (x *index) setEntries(entries []entry) {
	x.inbox.entryCount.Add(int64(len(entries) - len(x.entries)))
	x.entries = entries
}

// pruneEntries keeps the entries of the messages that are still in the queue. It requests only positions, so the
// leader reads no message content.
func (x *index) pruneEntries(ctx context.Context, q *meta.Queue) error {
	var kept []entry
	for rest := x.entries; len(rest) > 0; {
		page, err := x.inbox.queues.Browse(ctx, q, browse.Query{From: rest[0].seq, Count: uint64(min(len(rest), positionsPage)), Bare: true})
		if err != nil {
			return err
		}
		for _, m := range page.Messages {
			if at, ok := slices.BinarySearchFunc(rest, m.Seq, compareSeq); ok {
				kept = append(kept, rest[at])
				kept[len(kept)-1].isLeaving = m.State == browse.Leaving
			}
		}
		if page.Next == 0 {
			break
		}
		at, _ := slices.BinarySearchFunc(rest, page.Next, compareSeq)
		rest = rest[at:]
	}
	x.setEntries(kept)
	return nil
}

func compareSeq(e entry, seq mq.Seq) int { return cmp.Compare(e.seq, seq) }

// appendNewEntries reads the headers of the messages after the last entry, up to extent.newestSeq or a bound.
func (x *index) appendNewEntries(ctx context.Context, q *meta.Queue, deadline time.Time) error {
	x.complete = x.lastSeq() >= x.extent.newestSeq
	if x.complete {
		return nil
	}
	causes := map[unique.Handle[browse.Cause]]bool{}
	for _, e := range x.entries {
		if e.isDeadLetter {
			causes[e.cause] = true
		}
	}
	for first := true; !x.complete && len(causes) <= causesMax && x.remainingCapacity() > 0 && (first || time.Now().Before(deadline)); first = false {
		page, err := x.inbox.queues.Browse(ctx, q, browse.Query{From: x.lastSeq() + 1, Count: uint64(x.remainingCapacity()), Stored: true})
		if err != nil {
			return err
		}
		for i := range page.Messages {
			e := newEntry(&page.Messages[i], q.Name)
			if e.seq > x.extent.newestSeq {
				break
			}
			if e.isDeadLetter {
				causes[e.cause] = true
				if len(causes) > causesMax {
					return nil
				}
			}
			x.setEntries(append(x.entries, e))
		}
		x.complete = page.Next == 0 || page.Next > x.extent.newestSeq
	}
	return nil
}

// remainingCapacity returns the number of entries that the next request may add.
func (x *index) remainingCapacity() int {
	if x.inbox.entryCount.Load() >= nodeEntriesMax {
		return headersPage - len(x.entries)
	}
	return min(headersPage, queueEntriesMax-len(x.entries))
}

func newEntry(m *browse.Message, queue string) entry {
	e := entry{seq: m.Seq, isLeaving: m.State == browse.Leaving}
	switch cause, diedMs, ok := browse.Death(m.Content, queue); {
	case ok && m.DeadLetter:
		e.isDeadLetter, e.cause, e.deadLetteredMs = true, unique.Make(cause), diedMs
	case ok:
		e.isUnverified = true
	}
	return e
}

// summarize groups the entries. Its samples have only a position and a time.
func (x *index) summarize() Report {
	r := Report{Listed: true, Complete: x.complete, Messages: x.extent.messageCount}
	groups := map[unique.Handle[browse.Cause]]int{}
	for _, e := range x.entries {
		if e.isLeaving {
			continue
		}
		r.Scanned++
		if e.isUnverified {
			r.Unverified++
		}
		if !e.isDeadLetter {
			continue
		}
		i, known := groups[e.cause]
		if !known {
			i, groups[e.cause] = len(r.Groups), len(r.Groups)
			r.Groups = append(r.Groups, Group{DeadLetters: browse.DeadLetters{Cause: e.cause.Value(), First: e.seq}, FirstMs: e.deadLetteredMs})
		}
		g := &r.Groups[i]
		g.Count, g.Last, g.FirstMs, g.LastMs = g.Count+1, e.seq, min(g.FirstMs, e.deadLetteredMs), max(g.LastMs, e.deadLetteredMs)
		if len(g.Samples) < samplesMax {
			g.Samples = append(g.Samples, Sample{Seq: e.seq, DiedMs: e.deadLetteredMs})
		}
	}
	slices.SortStableFunc(r.Groups, func(a, b Group) int { return cmp.Compare(b.Count, a.Count) })
	return r
}

// fillSamples completes the samples of groups, reusing those of the last report where possible. It omits a
// sample if its message has left the queue or the deadline has passed.
func (x *index) fillSamples(ctx context.Context, q *meta.Queue, groups []Group, deadline time.Time) error {
	previous := map[mq.Seq]Sample{}
	for _, g := range x.lastReport.Groups {
		for _, s := range g.Samples {
			previous[s.Seq] = s
		}
	}
	deadline = deadline.Add(scanTime / 2) // extend the deadline, so that a long count leaves time for samples
	for i := range groups {
		g := &groups[i]
		wanted := g.Samples
		g.Samples = nil
		for _, s := range wanted {
			if old, ok := previous[s.Seq]; ok {
				g.Samples = append(g.Samples, old)
				continue
			}
			if !time.Now().Before(deadline) {
				continue
			}
			page, err := x.inbox.queues.Browse(ctx, q, browse.Query{From: s.Seq, Count: 1, BodyBytes: sampleBytes})
			if err != nil {
				return err
			}
			if len(page.Messages) == 1 && page.Messages[0].Seq == s.Seq {
				m := &page.Messages[0]
				_, s.Key = browse.ReturnsWith(m.Content, g.Origin)
				s.Body, s.BodyBytes = bytes.Clone(m.Content.Body()), m.BodyBytes
				g.Samples = append(g.Samples, s)
			}
		}
	}
	return nil
}
