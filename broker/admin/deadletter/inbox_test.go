package deadletter

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/browse"
	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/internal/simtime"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// fakeQueues serves three queues from memory. "dead" and "silent" are dead-letter destinations, and "other"
// is not. Browsing "silent" blocks until the context ends.
type fakeQueues struct {
	view         *meta.View
	arePublished bool // the messages were published with their x-death header

	mu            sync.Mutex
	messages      map[string][]browse.Message
	lastSeq       mq.Seq
	contentReads  int    // messages whose content was requested
	positionReads int    // messages whose position was requested
	bodyBytes     uint64 // bytes of bodies that were requested
}

func newFakeQueues(t *testing.T) *fakeQueues {
	s := meta.New()
	dlx := func(queue string) mq.Table {
		return mq.Table{{Key: "x-dead-letter-exchange", Value: ""}, {Key: "x-dead-letter-routing-key", Value: queue}}
	}
	ops := []meta.Op{meta.ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{{"a"}, {"a"}}, DefaultUser: "guest", DefaultVHost: "/"}}
	for _, q := range []meta.QueueDeclare{{Name: "dead", Group: 1, Args: dlx("silent")}, {Name: "silent", Group: 2}, {Name: "other", Group: 1, Args: dlx("dead")}} {
		q.VHost, q.Durable = "/", true
		ops = append(ops, q)
	}
	for i, op := range ops {
		if _, _, err := s.Apply(uint64(i+1), 1, meta.AppendEntry(nil, 1, 0, op)); err != nil {
			t.Fatal(err)
		}
	}
	return &fakeQueues{view: s.View(), messages: map[string][]browse.Message{}}
}

// addDeadLetters appends n dead letters to a queue, one second apart.
func (l *fakeQueues) addDeadLetters(queue, origin, reason string, n int) {
	death := mq.Table{{Key: "queue", Value: origin}, {Key: "reason", Value: reason}, {Key: "time"}}
	for range n {
		l.lastSeq++
		death[2].Value = time.Unix(int64(l.lastSeq), 0)
		c := format.Encode("", "k", basic.Properties{Present: basic.HasHeaders, Headers: mq.Table{{Key: "x-death", Value: []any{death}}}}, nil)
		l.messages[queue] = append(l.messages[queue], browse.Message{Seq: l.lastSeq, DeadLetter: true, Content: c})
	}
}

func (l *fakeQueues) Stat(_ context.Context, q *meta.Queue) (peer.QueueStat, error) {
	return peer.QueueStat{Ready: uint64(len(l.messages[q.Name]))}, nil
}

func (l *fakeQueues) Browse(ctx context.Context, q *meta.Queue, query browse.Query) (page browse.Page, err error) {
	if q.Name == "silent" {
		<-ctx.Done()
		return page, ctx.Err()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	messages := l.messages[q.Name]
	if query.Newest {
		return browse.Page{Messages: messages[max(0, len(messages)-1):]}, nil
	}
	start, _ := slices.BinarySearchFunc(messages, query.From, func(m browse.Message, seq mq.Seq) int { return int(m.Seq) - int(seq) })
	messages = messages[start:]
	if uint64(len(messages)) > query.Count {
		messages, page.Next = messages[:query.Count], messages[query.Count].Seq
	}
	for _, m := range messages {
		m.DeadLetter = query.Stored && !l.arePublished
		page.Messages = append(page.Messages, m)
	}
	l.bodyBytes += query.BodyBytes * uint64(len(messages))
	if query.Bare {
		l.positionReads += len(messages)
	} else {
		l.contentReads += len(messages)
	}
	return page, nil
}

func (l *fakeQueues) scan(t *testing.T, in *Inbox, names ...string) []Report {
	l.contentReads, l.positionReads, l.bodyBytes = 0, 0, 0
	var queues []*meta.Queue
	for _, name := range names {
		queues = append(queues, l.view.Queue("/", name))
	}
	return in.Scan(t.Context(), queues, address.DeadLetterTargets(l.view, slices.Values(queues)))
}

func checkGroups(t *testing.T, r Report, complete bool, want ...string) {
	t.Helper()
	var got []string
	for _, g := range r.Groups {
		got = append(got, fmt.Sprintf("%s %s: %d at %d-%d", g.Origin, g.Reason, g.Count, g.First, g.Last))
		if g.FirstMs != int64(g.First)*1000 || g.LastMs != int64(g.Last)*1000 {
			t.Errorf("group %+v: FirstMs and LastMs do not match First and Last", g)
		}
	}
	if !slices.Equal(got, want) || r.Complete != complete || r.Err != nil {
		t.Errorf("groups %q, complete: %v, error: %v; want %q, complete: %v", got, r.Complete, r.Err, want, complete)
	}
}

func TestEachMessageIsReadOnce(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		l := newFakeQueues(t)
		in := New(l)
		l.addDeadLetters("dead", "a", "expired", 5)
		l.addDeadLetters("dead", "a", "rejected", 2500)
		checkGroups(t, l.scan(t, in, "dead")[0], true, "a rejected: 2500 at 6-2505", "a expired: 5 at 1-5")
		if l.bodyBytes != 2*samplesMax*sampleBytes {
			t.Errorf("%d bytes of bodies were requested, more than the samples need", l.bodyBytes)
		}

		checkGroups(t, l.scan(t, in, "dead")[0], true, "a rejected: 2500 at 6-2505", "a expired: 5 at 1-5")
		if l.contentReads+l.positionReads > 0 {
			t.Errorf("scan of an unchanged queue read %d messages and %d positions, want none", l.contentReads, l.positionReads)
		}

		l.messages["dead"] = slices.Delete(l.messages["dead"], 100, 101) // the number of messages stays the same
		l.addDeadLetters("dead", "a", "expired", 1)
		checkGroups(t, l.scan(t, in, "dead")[0], true, "a rejected: 2499 at 6-2505", "a expired: 6 at 1-2506")
		if l.contentReads != 1 {
			t.Errorf("%d messages were read after one arrived, want 1", l.contentReads)
		}

		time.Sleep(indexTTL + time.Second)
		synctest.Wait()
		if len(in.indexes) > 0 || in.entryCount.Load() != 0 {
			t.Errorf("unused inbox has %d indexes and %d entries, want none", len(in.indexes), in.entryCount.Load())
		}
	})
}

func TestLimitsMakeReportIncomplete(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		l := newFakeQueues(t)
		l.addDeadLetters("dead", "a", "rejected", queueEntriesMax+1)
		checkGroups(t, l.scan(t, New(l), "dead")[0], false, "a rejected: 100000 at 1-100000")

		fullInbox := New(l)
		fullInbox.entryCount.Store(nodeEntriesMax)
		checkGroups(t, l.scan(t, fullInbox, "dead")[0], false, "a rejected: 1000 at 1-1000")

		for i := range causesMax + 1 {
			l.addDeadLetters("other", fmt.Sprint(i), "expired", 1)
		}
		if r := l.scan(t, New(l), "other")[0]; r.Complete || len(r.Groups) != causesMax {
			t.Errorf("groups = %d, Complete = %v; want causesMax, false", len(r.Groups), r.Complete)
		}
	})
}

func TestUnavailableQueueDoesNotAffectOthers(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		l := newFakeQueues(t)
		l.addDeadLetters("dead", "a", "rejected", 2)
		reports := l.scan(t, New(l), "silent", "dead")
		if r := reports[0]; r.Err == nil || r.Complete || !r.Listed {
			t.Errorf("report of the unavailable queue = %+v, want it listed and incomplete, with an error", r)
		}
		checkGroups(t, reports[1], true, "a rejected: 2 at 1-2")
	})
}

func TestOtherQueuesAreProbedOncePerMinute(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		l := newFakeQueues(t)
		in := New(l)
		if r := l.scan(t, in, "other")[0]; r.Listed || !r.Complete {
			t.Errorf("report of an empty queue = %+v, want it complete and not listed", r)
		}
		l.addDeadLetters("other", "a", "maxlen", 20)
		l.scan(t, in, "other")
		if l.contentReads > 0 {
			t.Errorf("%d messages were read before the next probe was due", l.contentReads)
		}
		time.Sleep(probeInterval)
		checkGroups(t, l.scan(t, in, "other")[0], true, "a maxlen: 20 at 1-20")
	})
}

func TestPublishedDeadLettersAreUnverified(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		l := newFakeQueues(t)
		l.arePublished = true
		l.addDeadLetters("dead", "a", "rejected", 2)
		if r := l.scan(t, New(l), "dead")[0]; len(r.Groups) > 0 || r.Unverified != 2 {
			t.Errorf("report = %+v, want no groups and 2 unverified messages", r)
		}
	})
}

func (*fakeQueues) CheckResponds(context.Context, *meta.Queue) error { return nil }
