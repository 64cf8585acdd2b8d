package transfer

import (
	"errors"
	"strings"
	"testing"

	"warren/broker/brokertest"
	"warren/broker/topology/arguments"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/basic"
)

func TestBackupIsPointInTime(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewPagingCluster(t, 3, 2, brokertest.TinyMemory)
		h.AwaitLeaders(t)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		const count = 3000
		s.PublishBacklog(t, "q", count)
		large := strings.Repeat("x", 700<<10)
		s.PublishTo(t, "", "q", "3000 "+large, -1)
		first := s.AwaitGet(t)
		s.MustSettle(t, mq.Ack, first)
		awaitCount(t, h.Nodes[0], "q", count)
		s.AwaitGet(t) // left unacknowledged

		r := h.Nodes[2].MustCapture(t)
		g := h.Nodes[0].View().Queue("/", "q").Group
		s.PublishTo(t, "", "q", "3001 later", -1)
		s.MustChange(t, mq.QueuePurge{Name: "q"})
		h.SetLeader(g, h.Nodes[1]) // the previous leader was node 1 or 2
		h.SetLeader(g, h.Nodes[2])
		all := h.Nodes[2].ReadBackup(t, r, "q")
		brokertest.WantRange(t, "q", brokertest.StoredNumbers(t, all), 1, count)
		if got := len(all[len(all)-1].Content.Body()); got != len("3000 ")+len(large) {
			t.Errorf("the large message has %d bytes, want its complete body", got)
		}
		if !all[0].Delivered {
			t.Error("Delivered = false for an unacknowledged message")
		}
		h.WantNoLoans(t)
	})
}

// awaitCount waits until a queue has want messages.
func awaitCount(t *testing.T, n *brokertest.Node, queue string, want uint64) {
	t.Helper()
	q := n.View().Queue("/", queue)
	testwait.For(t, "the settlement to be committed", func() bool {
		st, err := n.Stat(t.Context(), q)
		return err == nil && st.Ready+st.Unacked == want
	})
}

func TestBackupSurvivesReconnectButNotRestart(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewPagingCluster(t, 3, 1, brokertest.TinyMemory)
		h.AwaitLeaders(t)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		const count = 5000
		s.PublishBacklog(t, "q", count)
		r := h.Nodes[1].MustCapture(t)
		var all []mq.Stored
		if err := r.Each(t.Context(), func(_ mq.QueueID, m *mq.Stored) error {
			all = append(all, *m)
			if len(all)%2000 == 1 {
				h.Disconnect(h.Nodes[0], h.Nodes[1])
				h.Reconnect(h.Nodes[0], h.Nodes[1])
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		brokertest.WantRange(t, "q", brokertest.StoredNumbers(t, all), 0, count-1)

		r = h.Nodes[1].MustCapture(t)
		h.Nodes[0].Parts().Captures.Close() // simulate a restart
		err := r.Each(t.Context(), func(mq.QueueID, *mq.Stored) error { return nil })
		if e := (*mq.Error)(nil); !errors.As(err, &e) || !strings.Contains(e.Text, "run the backup again") {
			t.Errorf("err = %v, want advice to run the backup again", err)
		}
	})
}

func TestRestoreKeepsOrderAndDeliveryHistory(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		h.AwaitLeaders(t)
		s, other := h.Nodes[0].Connect(t), h.Nodes[1].Connect(t)
		s.DeclareDelayedRetry(t, true, "failed", brokertest.HourMs, brokertest.HourMs, "x-delivery-limit", int32(5))
		for _, body := range []string{"a", "b", "c"} {
			s.PublishTo(t, "", "q", body, -1)
		}
		s.MustSettle(t, mq.Fail, s.AwaitGet(t)) // message a is delayed
		s.MustSettle(t, mq.Requeue, s.AwaitGet(t))
		testwait.For(t, "message a to be delayed", func() bool { // on any leader
			st, err := s.Node.Stat(t.Context(), s.Node.View().Queue("/", "q"))
			return err == nil && st.Ready == 2
		})
		all := h.Nodes[1].ReadBackup(t, h.Nodes[1].MustCapture(t), "q")
		if len(all) != 3 || all[0].Failed != 1 || all[0].DueMs == 0 || all[1].Acquired != 1 || all[1].DueMs != 0 {
			t.Fatalf("backup = %+v, want 3 messages: the first failed once and delayed, the second acquired once", all)
		}

		s.MustDeclare(t, mq.QueueDeclare{Name: "back", Durable: true, Args: brokertest.Args(arguments.RetryType, "failed", arguments.RetryMin, brokertest.HourMs, arguments.RetryMax, brokertest.HourMs, "x-delivery-limit", int32(5), "x-max-length", int32(2), "x-overflow", "reject-publish")})
		to := s.Node.View().Queue("/", "back")
		for i, want := range []int{2, 1, 0} { // the first attempt is interrupted after b
			prefix := all[:min(len(all), 2+i)]
			if n, err := h.Nodes[i].Restore(t.Context(), to, 77, prefix); err != nil || n != want {
				t.Fatalf("attempt %d: %d messages restored, want %d, %v", i, n, want, err)
			}
		}
		hasExpectedCounts := func() bool {
			st, err := other.Node.Stat(t.Context(), to)
			return err == nil && st.Ready == 2 && st.Unacked == 1
		}
		if !hasExpectedCounts() {
			t.Error("message a is not delayed")
		}
		for _, n := range h.Nodes {
			h.SetLeader(to.Group, n)
			testwait.For(t, "the new leader to report the same counts", hasExpectedCounts)
		}
		b, c := other.MustGet(t, "back"), other.MustGet(t, "back")
		if string(b.Content.Body()) != "b" || !b.Redelivered || string(c.Content.Body()) != "c" {
			t.Errorf("got %q (redelivered=%v), then %q; want b redelivered, then c", b.Content.Body(), b.Redelivered, c.Content.Body())
		}
		brokertest.WantDeliveryCounts(t, b, -1, 1)
	})
}

func TestRestoreKeepsBCC(t *testing.T) {
	n := brokertest.NewCluster(t, 1, 1).Nodes[0]
	n.Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	content := mq.NewContent("", "q", basic.Append(nil, brokertest.WithHeaders("BCC", brokertest.KeyList("secret"))), 0)
	if nRestored, err := n.Restore(t.Context(), n.View().Queue("/", "q"), 7, []mq.Stored{{Seq: 1, Content: content}}); nRestored != 1 || err != nil {
		t.Fatalf("Restore = %d, %v, want 1, nil", nRestored, err)
	}

	stored := n.ReadBackup(t, n.MustCapture(t), "q")
	if len(stored) != 1 || !strings.Contains(string(stored[0].Content), "secret") {
		t.Errorf("stored %+v, want the message with its BCC header", stored)
	}
}
