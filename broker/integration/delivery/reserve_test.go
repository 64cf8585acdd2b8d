package delivery

import (
	"fmt"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

// withReserve runs a test just after a client has fetched messages quickly, so that the leader has reserved more.
func withReserve(t *testing.T, test func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client)) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		s.PublishNumbers(t, "q", 100)
		for range 20 {
			s.MustSettle(t, mq.Ack, s.MustGet(t, "q"))
		}
		brokertest.AdvanceTime(100 * time.Millisecond)

		st := h.Nodes[0].State(t, 1).Queue(h.Nodes[0].View().Queue("/", "q").ID)
		if st.HighWater() <= 20 {
			t.Fatalf("the mark is %d, so nothing is reserved", st.HighWater())
		}
		test(t, h, s)
	})
}

func TestLeaderKeepsToLoweredMarkBeforeItsCommit(t *testing.T) {
	withReserve(t, func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client) {
		commitLowering := h.DelayCommit(t, 1)
		brokertest.AdvanceTime(2 * time.Second)
		first, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
		first.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		brokertest.AdvanceTime(time.Millisecond)

		_, restore := failProposalsAfter(h, 1, 0) // the lowering has passed this check
		commitLowering()
		brokertest.AdvanceTime(time.Millisecond)
		if err := first.Close(); err != nil {
			t.Fatal(err)
		}
		h.SetLeader(1, h.Nodes[1])
		restore()

		if d := s.MustGet(t, "q"); len(in.All()) > 0 && !d.Redelivered {
			t.Errorf("%q is delivered a second time with redelivered=false", d.Content.Body())
		}
	})
}

func TestLoweringKeepsTheFlagOfARestoredMessage(t *testing.T) {
	withReserve(t, func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client) {
		n := h.Nodes[0]
		commitRestore, restored := h.DelayCommit(t, 1), make(chan error)
		go func() {
			m := mq.Stored{Seq: 1, Delivered: true, Content: mq.NewContent("", "q", []byte{0, 0}, 0)}
			_, err := n.Restore(t.Context(), n.View().Queue("/", "q"), 1, []mq.Stored{m})
			restored <- err
		}()
		brokertest.AdvanceTime(2 * time.Second) // the reserve is due to be given back

		_, restore := failProposalsAfter(h, 1, 1)
		commitRestore()
		brokertest.AdvanceTime(time.Second)
		h.SetLeader(1, h.Nodes[1])
		restore()
		if err := <-restored; err != nil {
			t.Fatal(err)
		}

		var last mq.Delivery
		for range 81 {
			last = s.MustGet(t, "q")
		}
		if !last.Redelivered {
			t.Error("the restored message has lost its flag")
		}
	})
}

func TestPurgeLeavesAConsumerItsCreditInAKeyedQueue(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		const keys, perKey = 10, 20
		s, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-group-header", "key")})
		for i := range keys * perKey {
			s.PublishWithHeaders(t, "", "q", "m", brokertest.Args("key", fmt.Sprint(i/perKey)))
		}

		h.SetCommitDelay(1, 20*time.Millisecond)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: keys}, in)
		s.MustChange(t, mq.QueuePurge{Name: "q"})
		brokertest.AdvanceTime(time.Second)
		if len(in.All()) != keys {
			t.Errorf("the consumer has %d messages, want %d", len(in.All()), keys)
		}
	})
}
