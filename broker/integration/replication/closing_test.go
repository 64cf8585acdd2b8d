package replication

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/internal/longtest"
	"warren/internal/testwait"
	"warren/internal/tuning"
	"warren/mq"
)

// returns records the outcomes of publishes, with mq.Unroutable for a returned message.
type returns struct {
	*brokertest.Confirms
	bodies chan string
}

func newReturns() returns { return returns{brokertest.NewConfirms(), make(chan string, 10)} }

func (r returns) Return(tag uint64, c mq.Content) {
	r.bodies <- string(c.Body())
	r.Confirm(tag, mq.Unroutable)
}

// publishAndWait publishes p with the body "late", and returns its outcome.
func (r returns) publishAndWait(t *testing.T, s *brokertest.Client, exchange string, p mq.Publish) mq.Outcome {
	t.Helper()
	p.Content, p.ExpirationMs = append(mq.NewContent(exchange, "q", []byte{0, 0}, 4), "late"...), -1
	p.Confirm, p.Tag = r, uint64(r.Count()+1)
	if o, err := s.Publish(t.Context(), &p); o != mq.Pending || err != nil {
		t.Fatalf("Publish = %v, %v; want it pending", o, err)
	}
	s.Flush()
	testwait.For(t, "the outcome", func() bool { return r.Outcome(p.Tag) != mq.Pending })
	return r.Outcome(p.Tag)
}

// The former leader's request to the metadata is lost, so only the queue's log knows of the deletion.
func TestNextLeaderCompletesDeletion(t *testing.T) {
	for name, d := range map[string]mq.QueueDeclare{"x-expires": {Args: brokertest.Args("x-expires", int32(120_000))}, "auto-delete": {AutoDelete: true}, "if-empty": {}} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				s := h.Nodes[1].Connect(t)
				d.Name, d.Durable = "q", true
				h.SetLeader(1, h.Nodes[2])
				delayedCall := h.DelayCall(peer.KindPropose, isQueueDeleteRequest)
				s.MustDeclare(t, d)
				oldID := s.Node.View().Queue("/", "q").ID
				switch name {
				case "auto-delete":
					id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
					go func() { _ = s.Cancel(t.Context(), id) }()
				case "if-empty":
					brokertest.DeleteAsync(t, h.Nodes[0].Connect(t), mq.QueueDelete{Name: "q", IfEmpty: true})
				}
				deliverDeleteRequest := <-delayedCall
				h.SetLeader(1, h.Nodes[1])
				s.MustDeclare(t, d)
				if s.Node.View().Queue("/", "q").ID == oldID {
					t.Error("the declare succeeded for the closed queue")
				}
				s.PublishTo(t, "", "q", "confirmed", -1)
				deliverDeleteRequest()
				checkQueueSurvives(t, h, s)
			})
		})
	}
}

func TestIfEmptyFailsForMessageAheadInLog(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, acks := h.Nodes[1].Connect(t), brokertest.NewConfirms()
		s.MustDeclare(t, brokertest.DurableQueue)
		h.SetCommitDelay(1, time.Second)
		h.Nodes[2].Connect(t).MustPublish(t, "q", "m", acks, 1)
		brokertest.AdvanceTime(100 * time.Millisecond) // the message is proposed, and the queue is still empty
		brokertest.WantCode(t, <-brokertest.DeleteAsync(t, s, mq.QueueDelete{Name: "q", IfEmpty: true}), mq.PreconditionFailed, "not empty")
		checkQueueSurvives(t, h, s)
	})
}

func TestIfEmptyIgnoresDeadLetters(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		brokertest.SetUpDeadLettering(t, h, "x-message-ttl", int32(1))
		s := h.Nodes[0].Connect(t)
		h.RemoveLeader(2)
		s.PublishTo(t, "", "q", "m", -1)
		brokertest.AdvanceTime(time.Second)
		s.MustChange(t, mq.QueueDelete{Name: "q", IfEmpty: true})
		h.SetLeader(2, h.Nodes[1])
		brokertest.WantSameElements(t, s.GetUntilIdle(t, "dead"), []string{"m"})
	})
}

func TestOutcomeOfPublishToClosedQueue(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s, r := h.Nodes[1].Connect(t), newReturns()
		s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueDeclare{Name: "sameGroup", Durable: true})
		h.Nodes[0].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "otherGroup", Durable: true})
		s.MustChange(t, mq.QueueBind{Queue: "q", Exchange: "amq.fanout"}, mq.QueueBind{Queue: "sameGroup", Exchange: "amq.fanout"},
			mq.QueueBind{Queue: "q", Exchange: "amq.topic", RoutingKey: "#"}, mq.QueueBind{Queue: "otherGroup", Exchange: "amq.topic", RoutingKey: "#"})
		delayedCall := h.DelayCall(peer.KindPropose, isQueueDeleteRequest)
		deleted := brokertest.DeleteAsync(t, h.Nodes[2].Connect(t), mq.QueueDelete{Name: "q", IfEmpty: true})
		deliverDeleteRequest := <-delayedCall
		for _, c := range []struct {
			name, exchange string
			publish        mq.Publish
			want           mq.Outcome
		}{
			{"plain", "", mq.Publish{}, mq.Confirmed},
			{"mandatory", "", mq.Publish{Mandatory: true}, mq.Unroutable},
			{"from a link", "", mq.Publish{Mark: &mq.Mark{}}, mq.Refused},
			{"mandatory, with an open queue in the group", "amq.fanout", mq.Publish{Mandatory: true}, mq.Confirmed},
			{"from a link, with an open queue in another group", "amq.topic", mq.Publish{Mark: &mq.Mark{}}, mq.Confirmed},
		} {
			if got := r.publishAndWait(t, s, c.exchange, c.publish); got != c.want {
				t.Errorf("%s: outcome = %v, want %v", c.name, got, c.want)
			}
		}
		if len(r.bodies) != 1 || <-r.bodies != "late" {
			t.Error("the mandatory message was not returned once with its body")
		}
		deliverDeleteRequest()
		if err := <-deleted; err != nil {
			t.Fatal(err)
		}
	})
}

// The home's View is old, and the group's state has forgotten the queue.
func TestMandatoryMessageForDeletedQueueIsReturned(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, r := h.Nodes[2].Connect(t), newReturns()
		s.MustDeclare(t, brokertest.DurableQueue)
		s.PublishTo(t, "", "q", "first", -1)
		defer h.Lag(mq.MetadataGroup, s.Node)()
		go func() { _, _ = h.Nodes[0].Propose(t.Context(), meta.QueueDelete{VHost: "/", Name: "q"}) }()
		brokertest.AdvanceTime(10 * time.Millisecond)
		if got := r.publishAndWait(t, s, "", mq.Publish{Mandatory: true}); got != mq.Unroutable {
			t.Errorf("outcome = %v, want the message returned", got)
		}
	})
}

func TestDeletionDeadLettersExpiredMessagesOnDisk(t *testing.T) {
	longtest.Require(t, "pages out and dead-letters over WithdrawnMax messages")
	for _, failover := range []bool{false, true} {
		t.Run(fmt.Sprint("failover ", failover), func(t *testing.T) {
			brokertest.WithSlowDisks(t, 20*time.Millisecond, func(t *testing.T, h *brokertest.Cluster) {
				const n = shard.WithdrawnMax + 1000
				s := h.Nodes[0].Connect(t)
				s.MustChange(t, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs("x-message-ttl", int32(10_000))})
				s.PublishBacklog(t, "q", n)
				id := s.Node.View().Queue("/", "q").ID
				h.AwaitPageOut(t)
				testwait.For(t, "the first expiry", func() bool { return s.Node.Shard(1).Status(id).Withdrawn > 0 })
				brokertest.AdvanceTime(100 * time.Millisecond) // the other messages expire
				s.PublishTo(t, "", "q", "not expired", -1)
				s.MustChange(t, mq.QueueDelete{Name: "q"})
				if failover {
					h.SetLeader(1, h.Nodes[1])
				}
				brokertest.AdvanceTime(5 * time.Minute)
				s.WantReady(t, "dead", n)

				h.TurnTrashOff() // it has the last message
				testwait.For(t, "the deleted queue to leave its group", func() bool { return s.Node.State(t, 1).Queue(id) == nil })
			})
		})
	}
}

func TestLargeMandatoryMessageForClosedQueueIsReturned(t *testing.T) {
	brokertest.WithLimits(t, tuning.Limits{PartBytes: 128}, func(t *testing.T, h *brokertest.Cluster) {
		s, r, body := h.Nodes[1].Connect(t), newReturns(), strings.Repeat("x", 1000)
		s.MustDeclare(t, brokertest.DurableQueue)
		delayedCall := h.DelayCall(peer.KindPropose, isQueueDeleteRequest)
		brokertest.DeleteAsync(t, h.Nodes[2].Connect(t), mq.QueueDelete{Name: "q", IfEmpty: true})
		defer (<-delayedCall)()
		p := &mq.Publish{Content: append(mq.NewContent("", "q", []byte{0, 0}, len(body)), body...), ExpirationMs: -1, Mandatory: true, Confirm: r, Tag: 1}
		if _, err := s.Publish(t.Context(), p); err != nil || p.Copied {
			t.Fatalf("Publish: err = %v, Copied = %v; want the content retained", err, p.Copied)
		}
		s.Flush()
		if got := <-r.bodies; got != body {
			t.Errorf("returned %d bytes, want %d", len(got), len(body))
		}
	})
}

// A paused queue's leader cannot tell which messages are ready, so it must not close the queue.
func TestDeletionWaitsForPausedQueue(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs("x-expires", int32(60_000))})
		s.PublishTo(t, "", "q", "head", -1)
		s.PublishTo(t, "", "q", "expired", 1)
		id := s.Node.View().Queue("/", "q").ID
		if err := s.Node.Shard(1).Pause(id); err != nil {
			t.Fatal(err)
		}
		brokertest.AdvanceTime(90 * time.Second)
		s.Node.Shard(1).Unpause(id)
		brokertest.AdvanceTime(time.Minute)
		brokertest.WantSameElements(t, s.GetAll(t, "dead"), []string{"expired"})
	})
}
