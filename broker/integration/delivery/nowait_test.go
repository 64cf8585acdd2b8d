package delivery

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"warren/broker/brokertest"
	"warren/broker/outbox"
	"warren/internal/testwait"
	"warren/mq"
)

func publishWithoutWaiting(t *testing.T, s *brokertest.Client, exchange, key string, bodyBytes int) mq.Outcome {
	t.Helper()
	content := append(mq.NewContent(exchange, key, []byte{0, 0}, bodyBytes), make([]byte, bodyBytes)...)
	o, err := s.TryPublish(t.Context(), &mq.Publish{Content: content, ExpirationMs: -1, Confirm: brokertest.NewConfirms()})
	if err != nil {
		t.Fatal(err)
	}
	s.Flush()
	return o
}

// openWithTwoGroups returns a client of the first node. Queue "one" is in group 1, and "two" in group 2.
func openWithTwoGroups(t *testing.T) (*brokertest.Cluster, *brokertest.Client) {
	h := brokertest.NewCluster(t, 2, 2)
	h.AwaitLeaders(t)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "one", Durable: true})
	h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "two", Durable: true})
	s.MustPublish(t, "one", "takes the lease", brokertest.NewConfirms(), 0)
	return h, s
}

func TestNoWaitPostponesOnlyTheMessagesForAFullOutbox(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h, s := openWithTwoGroups(t)
		h.RemoveLeader(2)
		taken := 0
		for publishWithoutWaiting(t, s, "", "two", 100<<10) == mq.Pending {
			taken++
		}
		if o := publishWithoutWaiting(t, s, "", "one", 1); o != mq.Pending || taken == 0 {
			t.Fatalf("the full outbox took %d messages, and the other queue's outcome is %v", taken, o)
		}
		h.SetLeader(2, h.Nodes[1])
		if n := s.ReadyCount(t, "two"); int(n) != taken {
			t.Errorf("%d messages are ready, want %d", n, taken)
		}
	})
}

func TestNoWaitPostponesWhatWouldBlock(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h, s := openWithTwoGroups(t)
		h.Nodes[1].SetAlarm(mq.Alarm{Disk: true, Text: "low on disk"})
		h.Nodes[0].AwaitAlarm(t, h.Nodes[1], "low on disk")
		for what, o := range map[string]mq.Outcome{
			"an alarm of the leader": publishWithoutWaiting(t, s, "", "two", 1),
			"a message in parts":     publishWithoutWaiting(t, s, "", "one", outbox.PartBytes),
			"a missing exchange":     publishWithoutWaiting(t, s, "missing", "", 1),
		} {
			if !o.MustWait() {
				t.Errorf("%s: outcome %v, want that it must wait", what, o)
			}
		}
		if o := publishWithoutWaiting(t, s, "", "one", 1); o != mq.Pending {
			t.Errorf("a queue that the alarm does not affect: outcome %v", o)
		}
	})
}

type refusalRecorder struct {
	*brokertest.Confirms
	queues sync.Map // by tag
}

func (r *refusalRecorder) RefusedBy(tag uint64, queue string) { r.queues.Store(tag, queue) }

func TestRefusalNamesTheFullQueue(t *testing.T) {
	for _, bound := range []string{"full", "one full", "two full", "one two full"} {
		brokertest.RunSimulated(t, func(t *testing.T) {
			_, s := openWithTwoGroups(t)
			s.MustDeclare(t, mq.QueueDeclare{Name: "full", Durable: true, Args: mq.Table{{Key: "x-max-length", Value: int64(0)}, {Key: "x-overflow", Value: "reject-publish"}}})
			for q := range strings.FieldsSeq(bound) {
				if _, err := s.Change(t.Context(), mq.QueueBind{Queue: q, Exchange: "amq.fanout"}); err != nil {
					t.Fatal(err)
				}
			}
			r := &refusalRecorder{Confirms: brokertest.NewConfirms()}
			for tag, bodyBytes := range []int{1, 2 * outbox.PartBytes} {
				content := append(mq.NewContent("amq.fanout", "", []byte{0, 0}, 0), make([]byte, bodyBytes)...)
				if _, err := s.Publish(t.Context(), &mq.Publish{Content: content, ExpirationMs: -1, Confirm: r, Tag: uint64(tag)}); err != nil {
					t.Fatal(err)
				}
				s.Flush()
				testwait.For(t, "the refusal", func() bool { return r.Outcome(uint64(tag)) == mq.Refused })
				if name, _ := r.queues.Load(uint64(tag)); name != "full" {
					t.Errorf("queues %q, %d bytes: refused by %v", bound, bodyBytes, name)
				}
			}
		})
	}
}

func TestWatchReportsTheDeletionOfItsQueueUntilItIsStopped(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h, s := openWithTwoGroups(t)
		var calls atomic.Int32
		watch := func(name string, weight int32) func() {
			stop, err := s.WatchQueue(t.Context(), name, func() { calls.Add(weight) })
			if err != nil {
				t.Fatal(err)
			}
			return stop
		}
		watch("two", 1)
		watch("two", 10)()
		watch("one", 100)
		if _, err := h.Nodes[1].Connect(t).Change(t.Context(), mq.QueueDelete{Name: "two"}); err != nil {
			t.Fatal(err)
		}
		if synctest.Wait(); calls.Load() != 1 {
			t.Errorf("the calls add up to %d, want 1", calls.Load())
		}
		_, err := s.WatchQueue(t.Context(), "two", nil)
		brokertest.WantCode(t, err, mq.NotFound, "two")
	})
}
