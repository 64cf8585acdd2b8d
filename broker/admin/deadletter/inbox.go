// Package deadletter counts the dead letters in queues, grouped by origin queue and reason. It uses only the
// browse request, so it changes no queue. The caller checks permissions.
package deadletter

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/browse"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

const (
	// scanTime is how long a scan keeps starting new requests. The next scan continues where the previous one
	// stopped.
	scanTime = time.Second
	// scanTimeout is how long a scan waits for a leader.
	scanTimeout = 4 * time.Second
	// indexTTL is how long the index of a queue outlives its last use.
	indexTTL = 2 * time.Minute
)

// Queues sends requests to the leaders of queues.
type Queues interface {
	Browse(ctx context.Context, q *meta.Queue, query browse.Query) (browse.Page, error)
	Stat(ctx context.Context, q *meta.Queue) (peer.QueueStat, error)
	// CheckResponds returns an error if the queue's group is unavailable.
	CheckResponds(ctx context.Context, q *meta.Queue) error
}

// Inbox keeps an index of each queue that was scanned recently. It is safe for concurrent use, and does no
// work between scans.
type Inbox struct {
	queues     Queues
	entryCount atomic.Int64 // total number of entries in all indexes

	mu      sync.Mutex
	indexes map[mq.QueueID]*index
}

// New returns an empty Inbox.
func New(queues Queues) *Inbox { return &Inbox{queues: queues, indexes: map[mq.QueueID]*index{}} }

// Report is the result of a scan for one queue.
type Report struct {
	Queue  *meta.Queue
	Groups []Group // the largest first
	// Listed is true if the queue is a destination of dead letters, or holds some.
	Listed bool
	// Complete is false if the counts are lower bounds.
	Complete bool
	// Messages is the length of the queue, and Scanned is how many of its messages were examined. Unverified
	// counts the scanned messages with an x-death header that the leader does not attribute to the broker: a
	// publisher wrote it, or the message was moved.
	Scanned, Messages, Unverified uint64
	// Err is the reason why the queue is unavailable. Nothing is counted then.
	Err error
}

// Group describes the dead letters of one queue that have the same cause.
type Group struct {
	browse.DeadLetters
	Count           uint64
	FirstMs, LastMs int64
	Samples         []Sample // the oldest first
}

// Sample is the beginning of a dead letter.
type Sample struct {
	Seq       mq.Seq
	DiedMs    int64
	Key       string // the routing key before the message was dead-lettered
	Body      []byte
	BodyBytes int
}

// Scan returns a report for each queue. It counts the dead letters of the queues in isTarget. Other queues
// are counted only if their oldest messages include a dead letter.
func (in *Inbox) Scan(ctx context.Context, queues []*meta.Queue, isTarget map[mq.QueueID]bool) []Report {
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	deadline := time.Now().Add(scanTime)
	reports, byGroup := make([]Report, len(queues)), map[mq.GroupID][]*Report{}
	for i, q := range queues {
		reports[i] = Report{Queue: q, Listed: isTarget[q.ID]}
		byGroup[q.Group] = append(byGroup[q.Group], &reports[i])
	}
	// One goroutine per Raft group: a group without a leader delays only its own queues.
	var wg sync.WaitGroup
	for _, group := range byGroup {
		wg.Go(func() { in.scanGroup(ctx, group, deadline) })
	}
	wg.Wait()
	return reports
}

// scanGroup fills in the reports of one Raft group. Destinations of dead letters come first, and then the
// queues that have waited longest, so that a large queue cannot starve the others.
func (in *Inbox) scanGroup(ctx context.Context, reports []*Report, deadline time.Time) {
	if err := in.queues.CheckResponds(ctx, reports[0].Queue); err != nil {
		for _, r := range reports {
			r.Err = err
		}
		return
	}
	type task struct {
		report *Report
		rank   int
		lastNs int64
	}
	tasks := make([]task, len(reports))
	for i, r := range reports {
		tasks[i] = task{report: r, rank: 1}
		if r.Listed {
			tasks[i].rank = 0
		}
		if x := in.acquireIndex(r.Queue.ID, false); x != nil {
			tasks[i].lastNs = x.updatedNs.Load()
		}
	}
	slices.SortStableFunc(tasks, func(a, b task) int { return cmp.Or(a.rank-b.rank, cmp.Compare(a.lastNs, b.lastNs)) })
	var timeoutErr error // the leader did not respond, so the earlier reports of its other queues are outdated
	for _, t := range tasks {
		r := t.report
		if x := in.acquireIndex(r.Queue.ID, time.Now().Before(deadline)); x != nil {
			x.fillReport(ctx, r, deadline)
		}
		if timeoutErr != nil {
			*r = Report{Queue: r.Queue, Listed: r.Listed, Err: timeoutErr}
		} else if ctx.Err() != nil {
			timeoutErr = r.Err
		}
	}
}

// acquireIndex returns the index of a queue and postpones its removal. It returns nil if there is none and
// create is false.
func (in *Inbox) acquireIndex(id mq.QueueID, create bool) *index {
	in.mu.Lock()
	defer in.mu.Unlock()
	x := in.indexes[id]
	switch {
	case x != nil && x.expiry.Stop():
		x.expiry.Reset(indexTTL)
	case !create:
		return nil
	default:
		x = &index{inbox: in, sem: make(chan struct{}, 1)}
		x.expiry, in.indexes[id] = time.AfterFunc(indexTTL, func() { in.dropIndex(id, x) }), x
	}
	return x
}

func (in *Inbox) dropIndex(id mq.QueueID, x *index) {
	in.mu.Lock()
	if in.indexes[id] == x {
		delete(in.indexes, id)
	}
	in.mu.Unlock()
	x.sem <- struct{}{}
	x.setEntries(nil)
	<-x.sem
}
