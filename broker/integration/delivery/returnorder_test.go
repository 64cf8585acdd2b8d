package delivery

import (
	"strconv"
	"testing"
	"testing/synctest"

	"warren/broker/brokertest"
	"warren/mq"
)

// setUpDeliveryLimitQueue declares "q" with a delivery limit and publishes the messages 1 to 4. It returns
// the cluster and a client on a follower.
func setUpDeliveryLimitQueue(t *testing.T, extraArgs ...any) (*brokertest.Cluster, *brokertest.Client) {
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args(append(extraArgs, "x-delivery-limit", int32(5))...)})
	for i := range 4 {
		s.PublishTo(t, "", "q", strconv.Itoa(i+1), -1)
	}
	return h, s
}

func TestPendingReturnNotOvertaken(t *testing.T) {
	for name, verdict := range map[string]mq.Verdict{"nack": mq.Requeue, "reject": mq.Fail} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h, s := setUpDeliveryLimitQueue(t)
				in := brokertest.NewInbox()
				s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
				unblock := h.DelayCommit(t, 1)
				s.MustSettle(t, verdict, in.All()[0])
				brokertest.WantBodies(t, in, "1")
				unblock()
				brokertest.WantBodies(t, in, "11")
			})
		})
	}
}

func TestPendingReturnDoesNotBlockEarlierMessages(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h, s := setUpDeliveryLimitQueue(t)
		first, second := s.MustGet(t, "q"), s.MustGet(t, "q")
		s.MustSettle(t, mq.Requeue, first)
		h.DelayCommit(t, 1)
		s.MustSettle(t, mq.Requeue, second)
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		brokertest.WantBodies(t, in, "1")
	})
}

func TestRequestSeesEarlierRequeue(t *testing.T) {
	for name, c := range map[string]struct {
		request func(t *testing.T, s *brokertest.Client) string
		want    string
	}{
		"get":     {func(t *testing.T, s *brokertest.Client) string { return string(s.MustGet(t, "q").Content.Body()) }, "1"},
		"declare": {func(t *testing.T, s *brokertest.Client) string { return strconv.Itoa(int(s.ReadyCount(t, "q"))) }, "4"},
		"purge": {func(t *testing.T, s *brokertest.Client) string {
			r, err := s.Change(t.Context(), mq.QueuePurge{Name: "q"})
			if err != nil {
				t.Error(err)
			}
			return strconv.Itoa(int(r.Messages))
		}, "4"},
	} {
		for event, leaderChanges := range map[string]bool{"commit": false, "leader change": true} {
			t.Run(name+"/"+event, func(t *testing.T) {
				brokertest.RunSimulated(t, func(t *testing.T) {
					h, s := setUpDeliveryLimitQueue(t)
					d := s.MustGet(t, "q")
					unblock := h.DelayCommit(t, 1)
					s.MustSettle(t, mq.Requeue, d)
					result := make(chan string, 1)
					go func() { result <- c.request(t, s) }()
					synctest.Wait()
					if leaderChanges {
						h.SetLeader(1, h.Nodes[2])
					}
					unblock()
					if got := <-result; got != c.want {
						t.Errorf("got %s, want %s", got, c.want)
					}
				})
			})
		}
	}
}

func TestSuccessorGetsCrashedConsumersMessagesFirst(t *testing.T) {
	for name, crash := range map[string]func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client){
		"connection closes": func(_ *testing.T, _ *brokertest.Cluster, s *brokertest.Client) { _ = s.Close() },
		"node crashes": func(t *testing.T, h *brokertest.Cluster, s *brokertest.Client) {
			h.Crash(s.Node)
			if _, err := h.Nodes[0].Propose(t.Context(), h.Nodes[0].Metadata().EndDeadIncarnations()...); err != nil {
				t.Error(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h, s := setUpDeliveryLimitQueue(t, "x-single-active-consumer", true)
				active, successorInbox := h.Nodes[2].Connect(t), brokertest.NewInbox()
				active.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, brokertest.NewInbox())
				s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, successorInbox)
				unblock := h.DelayCommit(t, 1)
				crash(t, h, active)
				synctest.Wait()
				unblock()
				brokertest.WantBodies(t, successorInbox, "1234")
			})
		})
	}
}
