package broker

import (
	"errors"
	"strings"
	"testing"

	"warren/broker/admin/backup"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

// readBackup returns the messages of one queue in a backup.
func (n *testNode) readBackup(t *testing.T, r *backup.Reader, queue string) (all []mq.Stored) {
	t.Helper()
	id := n.View().Queue("/", queue).ID
	if err := r.Each(t.Context(), func(q mq.QueueID, m *mq.Stored) error {
		if q == id {
			all = append(all, *m)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return all
}

func storedNumbers(t *testing.T, all []mq.Stored) []int {
	t.Helper()
	ds := make([]mq.Delivery, len(all))
	for i := range all {
		ds[i].Content = all[i].Content
	}
	return bodyNumbers(t, ds)
}

func (n *testNode) mustCapture(t *testing.T) *backup.Reader {
	t.Helper()
	r, err := n.Capture(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(t.Context()) })
	return r
}

func TestBackupIsPointInTime(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newPagingCluster(t, 3, 2, tinyMemory).withNewestLevel(t)
		h.awaitLeaders(t)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		const count = 3000
		s.publishBacklog(t, "q", count)
		large := strings.Repeat("x", 700<<10)
		s.publishTo(t, "", "q", "3000 "+large, -1)
		first := s.awaitGet(t)
		s.settle(t, mq.Ack, first)
		h.nodes[0].awaitCount(t, "q", count)
		s.awaitGet(t) // left unacknowledged

		r := h.nodes[2].mustCapture(t)
		g := h.nodes[0].View().Queue("/", "q").Group
		s.publishTo(t, "", "q", "3001 later", -1)
		s.mustChange(t, mq.QueuePurge{Name: "q"})
		h.setLeader(g, h.nodes[1]) // the previous leader was node 1 or 2
		h.setLeader(g, h.nodes[2])
		all := h.nodes[2].readBackup(t, r, "q")
		wantRange(t, "q", storedNumbers(t, all), 1, count)
		if got := len(all[len(all)-1].Content.Body()); got != len("3000 ")+len(large) {
			t.Errorf("the large message has %d bytes, want its complete body", got)
		}
		if !all[0].Delivered {
			t.Error("Delivered = false for an unacknowledged message")
		}
		h.wantNoLoans(t)
	})
}

// awaitCount waits until a queue has want messages.
func (n *testNode) awaitCount(t *testing.T, queue string, want uint64) {
	t.Helper()
	q := n.View().Queue("/", queue)
	testwait.For(t, "the settlement to be committed", func() bool {
		st, err := n.Stat(t.Context(), q)
		return err == nil && st.Ready+st.Unacked == want
	})
}

func TestBackupSurvivesReconnectButNotRestart(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newPagingCluster(t, 3, 1, tinyMemory).withNewestLevel(t)
		h.awaitLeaders(t)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		const count = 5000
		s.publishBacklog(t, "q", count)
		r := h.nodes[1].mustCapture(t)
		var all []mq.Stored
		if err := r.Each(t.Context(), func(_ mq.QueueID, m *mq.Stored) error {
			all = append(all, *m)
			if len(all)%2000 == 1 {
				h.disconnect(h.nodes[0], h.nodes[1])
				h.reconnect(h.nodes[0], h.nodes[1])
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		wantRange(t, "q", storedNumbers(t, all), 0, count-1)

		r = h.nodes[1].mustCapture(t)
		h.nodes[0].captures.Close() // simulate a restart
		err := r.Each(t.Context(), func(mq.QueueID, *mq.Stored) error { return nil })
		if e := (*mq.Error)(nil); !errors.As(err, &e) || !strings.Contains(e.Text, "run the backup again") {
			t.Errorf("err = %v, want advice to run the backup again", err)
		}
	})
}

func TestRestoreKeepsOrderAndDeliveryHistory(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2).withNewestLevel(t)
		h.awaitLeaders(t)
		s, other := h.nodes[0].open(t), h.nodes[1].open(t)
		s.declareDelayedRetry(t, true, "failed", hourMs, hourMs, "x-delivery-limit", int32(5))
		for _, body := range []string{"a", "b", "c"} {
			s.publishTo(t, "", "q", body, -1)
		}
		s.settle(t, mq.Fail, s.awaitGet(t)) // message a is delayed
		s.settle(t, mq.Requeue, s.awaitGet(t))
		testwait.For(t, "message a to be delayed", func() bool { // on any leader
			st, err := s.node.Stat(t.Context(), s.node.View().Queue("/", "q"))
			return err == nil && st.Ready == 2
		})
		all := h.nodes[1].readBackup(t, h.nodes[1].mustCapture(t), "q")
		if len(all) != 3 || all[0].Failed != 1 || all[0].DueMs == 0 || all[1].Acquired != 1 || all[1].DueMs != 0 {
			t.Fatalf("backup = %+v, want 3 messages: the first failed once and delayed, the second acquired once", all)
		}

		s.mustDeclare(t, mq.QueueDeclare{Name: "back", Durable: true, Args: args(arguments.RetryType, "failed", arguments.RetryMin, hourMs, arguments.RetryMax, hourMs, "x-delivery-limit", int32(5), "x-max-length", int32(2), "x-overflow", "reject-publish")})
		to := s.node.View().Queue("/", "back")
		for i, want := range []int{2, 1, 0} { // the first attempt is interrupted after b
			prefix := all[:min(len(all), 2+i)]
			if n, err := h.nodes[i].Restore(t.Context(), to, 77, prefix); err != nil || n != want {
				t.Fatalf("attempt %d: %d messages restored, want %d, %v", i, n, want, err)
			}
		}
		hasExpectedCounts := func() bool {
			st, err := other.node.Stat(t.Context(), to)
			return err == nil && st.Ready == 2 && st.Unacked == 1
		}
		if !hasExpectedCounts() {
			t.Error("message a is not delayed")
		}
		for _, n := range h.nodes {
			h.setLeader(to.Group, n)
			testwait.For(t, "the new leader to report the same counts", hasExpectedCounts)
		}
		b, c := other.mustGet(t, "back"), other.mustGet(t, "back")
		if string(b.Content.Body()) != "b" || !b.Redelivered || string(c.Content.Body()) != "c" {
			t.Errorf("got %q (redelivered=%v), then %q; want b redelivered, then c", b.Content.Body(), b.Redelivered, c.Content.Body())
		}
		wantDeliveryCounts(t, b, -1, 1)
	})
}

// A leader of an older build delivers a message unchanged, so a stored BCC header would reach the consumer.
func TestRestoreKeepsBCCOnlyAtFeatureLevel(t *testing.T) {
	for level, wantBCC := range map[int]bool{meta.LevelBCC - 1: false, meta.LevelBCC: true} {
		h := buildCluster(t, 1, 1, 0, func(_ int, o *Options) { o.Level = level }).withNewestLevel(t)
		n := h.nodes[0]
		n.open(t).mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		content := mq.NewContent("", "q", format.AppendProperties(nil, withHeaders("BCC", keyList("secret"))), 0)
		if nRestored, err := n.Restore(t.Context(), n.View().Queue("/", "q"), 7, []mq.Stored{{Seq: 1, Content: content}}); nRestored != 1 || err != nil {
			t.Fatalf("level %d: Restore = %d, %v, want 1, nil", level, nRestored, err)
		}
		stored := n.readBackup(t, n.mustCapture(t), "q")
		if len(stored) != 1 || strings.Contains(string(stored[0].Content), "secret") != wantBCC {
			t.Errorf("level %d: stored %+v, want BCC: %v", level, stored, wantBCC)
		}
	}
}
