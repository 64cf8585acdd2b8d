package broker

import (
	"fmt"
	"strings"
	"testing"
	"time"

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
	*confirms
	bodies chan string
}

func newReturns() returns { return returns{newConfirms(), make(chan string, 10)} }

func (r returns) Return(tag uint64, c mq.Content) {
	r.bodies <- string(c.Body())
	r.Confirm(tag, mq.Unroutable)
}

// publishAndWait publishes p with the body "late", and returns its outcome.
func (r returns) publishAndWait(t *testing.T, s *client, exchange string, p mq.Publish) mq.Outcome {
	t.Helper()
	p.Content, p.ExpirationMs = append(mq.NewContent(exchange, "q", []byte{0, 0}, 4), "late"...), -1
	p.Confirm, p.Tag = r, uint64(r.count()+1)
	if o, err := s.Publish(t.Context(), &p); o != mq.Pending || err != nil {
		t.Fatalf("Publish = %v, %v; want it pending", o, err)
	}
	s.Flush()
	testwait.For(t, "the outcome", func() bool { return r.outcome(p.Tag) != mq.Pending })
	return r.outcome(p.Tag)
}

// The former leader's request to the metadata is lost, so only the queue's log knows of the deletion.
func TestNextLeaderCompletesDeletion(t *testing.T) {
	for name, d := range map[string]mq.QueueDeclare{"x-expires": {Args: args("x-expires", int32(120_000))}, "auto-delete": {AutoDelete: true}, "if-empty": {}} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				s := h.nodes[1].open(t)
				d.Name, d.Durable = "q", true
				h.setLeader(1, h.nodes[2])
				delayedCall := h.delayCall(peer.CallPropose, isQueueDeleteRequest)
				s.mustDeclare(t, d)
				oldID := s.node.View().Queue("/", "q").ID
				switch name {
				case "auto-delete":
					id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
					go func() { _ = s.Cancel(t.Context(), id) }()
				case "if-empty":
					deleteAsync(t, h.nodes[0].open(t), mq.QueueDelete{Name: "q", IfEmpty: true})
				}
				deliverDeleteRequest := <-delayedCall
				h.setLeader(1, h.nodes[1])
				s.mustDeclare(t, d)
				if s.node.View().Queue("/", "q").ID == oldID {
					t.Error("the declare succeeded for the closed queue")
				}
				s.publishTo(t, "", "q", "confirmed", -1)
				deliverDeleteRequest()
				h.checkQueueSurvives(t, s)
			})
		})
	}
}

func TestIfEmptyFailsForMessageAheadInLog(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, acks := h.nodes[1].open(t), newConfirms()
		s.mustDeclare(t, durableQueue)
		h.setCommitDelay(1, time.Second)
		h.nodes[2].open(t).mustPublish(t, "q", "m", acks, 1)
		advanceTime(100 * time.Millisecond) // the message is proposed, and the queue is still empty
		wantCode(t, <-deleteAsync(t, s, mq.QueueDelete{Name: "q", IfEmpty: true}), mq.PreconditionFailed, "not empty")
		h.checkQueueSurvives(t, s)
	})
}

func TestIfEmptyIgnoresDeadLetters(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		setUpDeadLettering(t, h, "x-message-ttl", int32(1))
		s := h.nodes[0].open(t)
		h.removeLeader(2)
		s.publishTo(t, "", "q", "m", -1)
		advanceTime(time.Second)
		s.mustChange(t, mq.QueueDelete{Name: "q", IfEmpty: true})
		h.setLeader(2, h.nodes[1])
		wantSameElements(t, s.getUntilIdle(t, "dead"), []string{"m"})
	})
}

func TestOutcomeOfPublishToClosedQueue(t *testing.T) {
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s, r := h.nodes[1].open(t), newReturns()
		s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueDeclare{Name: "sameGroup", Durable: true})
		h.nodes[0].open(t).mustDeclare(t, mq.QueueDeclare{Name: "otherGroup", Durable: true})
		s.mustChange(t, mq.QueueBind{Queue: "q", Exchange: "amq.fanout"}, mq.QueueBind{Queue: "sameGroup", Exchange: "amq.fanout"},
			mq.QueueBind{Queue: "q", Exchange: "amq.topic", RoutingKey: "#"}, mq.QueueBind{Queue: "otherGroup", Exchange: "amq.topic", RoutingKey: "#"})
		delayedCall := h.delayCall(peer.CallPropose, isQueueDeleteRequest)
		deleted := deleteAsync(t, h.nodes[2].open(t), mq.QueueDelete{Name: "q", IfEmpty: true})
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
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, r := h.nodes[2].open(t), newReturns()
		s.mustDeclare(t, durableQueue)
		s.publishTo(t, "", "q", "first", -1)
		defer h.lag(mq.MetadataGroup, s.node)()
		go func() { _, _ = h.nodes[0].Propose(t.Context(), meta.QueueDelete{VHost: "/", Name: "q"}) }()
		advanceTime(10 * time.Millisecond)
		if got := r.publishAndWait(t, s, "", mq.Publish{Mandatory: true}); got != mq.Unroutable {
			t.Errorf("outcome = %v, want the message returned", got)
		}
	})
}

func TestDeletionDeadLettersExpiredMessagesOnDisk(t *testing.T) {
	longtest.Require(t, "pages out and dead-letters over WithdrawnMax messages")
	for _, failover := range []bool{false, true} {
		t.Run(fmt.Sprint("failover ", failover), func(t *testing.T) {
			withSlowDisks(t, 20*time.Millisecond, func(t *testing.T, h *testCluster) {
				const n = shard.WithdrawnMax + 1000
				s := h.nodes[0].open(t)
				s.mustChange(t, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueDeclare{Name: "q", Durable: true, Args: deadLetterArgs("x-message-ttl", int32(10_000))})
				s.publishBacklog(t, "q", n)
				id := s.node.View().Queue("/", "q").ID
				h.awaitPageOut(t, 1)
				testwait.For(t, "the first expiry", func() bool { return s.node.Shard(1).Status(id).Withdrawn > 0 })
				advanceTime(100 * time.Millisecond) // the other messages expire
				s.publishTo(t, "", "q", "not expired", -1)
				s.mustChange(t, mq.QueueDelete{Name: "q"})
				if failover {
					h.setLeader(1, h.nodes[1])
				}
				advanceTime(5 * time.Minute)
				s.wantReady(t, "dead", n)
				if s.node.state(t, 1).Queue(id) != nil {
					t.Error("the deleted queue is still in its group")
				}
			})
		})
	}
}

func TestLargeMandatoryMessageForClosedQueueIsReturned(t *testing.T) {
	withLimits(t, tuning.Limits{PartBytes: 128}, func(t *testing.T, h *testCluster) {
		s, r, body := h.nodes[1].open(t), newReturns(), strings.Repeat("x", 1000)
		s.mustDeclare(t, durableQueue)
		delayedCall := h.delayCall(peer.CallPropose, isQueueDeleteRequest)
		deleteAsync(t, h.nodes[2].open(t), mq.QueueDelete{Name: "q", IfEmpty: true})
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

// The link's message has no claim, and waits behind the deletion.
func TestLinkKeepsMessageForDeletedQueueBelowClosing(t *testing.T) {
	belowClosing(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[1].open(t)
		s.mustDeclare(t, durableQueue)
		h.setLeader(1, h.nodes[2])
		delayedCall := h.delayCall(peer.CallPropose, isQueueDeleteRequest)
		deleteAsync(t, h.nodes[0].open(t), mq.QueueDelete{Name: "q", IfEmpty: true})
		time.AfterFunc(time.Second, <-delayedCall)
		if got := newReturns().publishAndWait(t, s, "", mq.Publish{Mark: &mq.Mark{}}); got != mq.Refused {
			t.Errorf("outcome = %v, want it refused", got)
		}
	})
}

// A paused queue's leader cannot tell which messages are ready, so it must not close the queue.
func TestDeletionWaitsForPausedQueue(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[0].open(t)
		s.mustChange(t, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueDeclare{Name: "q", Durable: true, Args: deadLetterArgs("x-expires", int32(60_000))})
		s.publishTo(t, "", "q", "head", -1)
		s.publishTo(t, "", "q", "expired", 1)
		id := s.node.View().Queue("/", "q").ID
		if err := s.node.Shard(1).Pause(id); err != nil {
			t.Fatal(err)
		}
		advanceTime(90 * time.Second)
		s.node.Shard(1).Unpause(id)
		advanceTime(time.Minute)
		wantSameElements(t, s.getAll(t, "dead"), []string{"expired"})
	})
}
