package undo

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"warren/broker/admin/trash"
	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/testwait"
	"warren/mq"
)

var deleteQ = mq.QueueDelete{Name: "q"}

func TestDeletedQueueReturnsWithItsBindingsAndHeldMessages(t *testing.T) {
	// A queue with a dead-letter exchange and a TTL is closed before its deletion.
	for name, args := range map[string][]any{"plain": nil, "closed": closingArgs} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
				s, want := fill(t, h, 100, args...)
				s.MustChange(t, mq.ExchangeDeclare{Name: "x", Type: "fanout", AutoDelete: true}, mq.QueueBind{Queue: "q", Exchange: "x"})
				h.Nodes[1].Connect(t).MustGet(t, "q")
				g := h.GroupOf("q")
				s.MustChange(t, deleteQ)

				restoreReplicas(h, g)
				for _, n := range h.Nodes {
					n.Sweep()
				}
				h.Nodes[2].MustUndo(t, h.Nodes[1].OnlyEntry(t, trash.DeletedQueue, 100), trash.UndoOptions{})

				s.PublishAll(t, "x", "", "routed")
				wantQueue(t, s, "q", append(want, "routed"))
				wantNothingKept(t, h)
			})
		})
	}
}

var closingArgs = []any{"x-dead-letter-exchange", "amq.fanout", "x-message-ttl", int32(3_600_000)}

func TestDeletionIsKeptIfItsLeaderMissesIt(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 100)
		g := h.GroupOf("q")
		h.RemoveLeader(g)
		h.MustPropose(t, meta.QueueDelete{VHost: "/", Name: "q"})
		h.SetLeader(g, h.Nodes[2])

		h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeletedQueue, 100), trash.UndoOptions{})
		wantQueue(t, s, "q", want)
		wantNothingKept(t, h)
	})
}

func TestQueueDeletedDuringItsMoveIsKept(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 100)
		delayed := h.DelayStep(queue.StepActivate)
		moved := h.StartRelocation(t, h.Nodes[0], 3-h.GroupOf("q"))
		resume := <-delayed
		h.MustPropose(t, meta.QueueDelete{VHost: "/", Name: "q"})
		resume()
		<-moved

		h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeletedQueue, 100), trash.UndoOptions{})
		wantQueue(t, s, "q", want)
		wantNothingKept(t, h)
	})
}

func TestMessagesJoinAQueueThatWasDeclaredAgain(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 10)
		s.MustChange(t, deleteQ)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-max-priority", int32(3))})
		s.PublishAll(t, "", "q", "new")

		h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeletedQueue, 10), trash.UndoOptions{})
		wantQueue(t, s, "q", slices.Concat(want, []string{"new"}))
	})
}

func TestQueuesThatTheBrokerDeletesAreKept(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 10, "x-expires", int32(5000))
		testwait.For(t, "the expiry", func() bool { brokertest.AdvanceTime(time.Second); return h.IsQueueDeleted("q") })
		h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.ExpiredQueue, 10), trash.UndoOptions{})
		wantQueue(t, s, "q", want)
	})

	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, AutoDelete: true})
		want := s.PublishNumbers(t, "q", 10)
		consumer, _ := s.ConsumeUnacked(t, "q", 10)
		if err := s.Cancel(t.Context(), consumer); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the deletion", func() bool { return h.IsQueueDeleted("q") })

		h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.AutoDeletedQueue, 10), trash.UndoOptions{})
		wantQueue(t, s, "q", want)
	})
}

func TestPurgeOfADeletedQueueStaysASeparateEntry(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 10)
		s.MustChange(t, purge)
		s.PublishAll(t, "", "q", "erased")
		brokertest.AdvanceTime(time.Second)
		s.MustChange(t, deleteQ)

		n := h.Nodes[0]
		entries := n.ListTrash(t)
		brokertest.WantCode(t, n.StartUndo(t, entries[1], trash.UndoOptions{}), mq.PreconditionFailed, "was deleted since")
		if err := n.Trash().Erase(t.Context(), entries[:1]); err != nil {
			t.Fatal(err)
		}
		brokertest.AdvanceTime(5 * time.Second)

		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		n.MustUndo(t, n.OnlyEntry(t, trash.Purge, 10), trash.UndoOptions{})
		wantQueue(t, s, "q", want)
		brokertest.AdvanceTime(time.Minute)
		wantNothingKept(t, h)
	})
}

var delayedExchange = mq.ExchangeDeclare{Name: "x", Type: "x-delayed-message", Durable: true, Args: brokertest.Args("x-delayed-type", "fanout")}

func TestDelayedExchangeReturnsWithItsDueTimes(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, _ := fill(t, h, 0)
		s.MustChange(t, delayedExchange, mq.QueueBind{Queue: "q", Exchange: "x"})
		s.PublishWithHeaders(t, "x", "", "due", brokertest.Args("x-delay", int32(60_000)))
		s.MustChange(t, mq.ExchangeDelete{Name: "x"})

		brokertest.AdvanceTime(30 * time.Second)
		h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeletedExchange, 1), trash.UndoOptions{})
		brokertest.AdvanceTime(25 * time.Second)
		s.WantReady(t, "q", 0)
		brokertest.AdvanceTime(10 * time.Second)
		wantQueue(t, s, "q", []string{"due"})
	})
}

// fillVHost creates the vhost v, with two users, a policy and a queue of ten messages.
func fillVHost(t *testing.T, h *brokertest.Cluster) []string {
	h.Administer(meta.VHostPut{Name: "v", Description: "old"})
	for _, user := range []string{"ann", "bob"} {
		h.Administer(meta.UserPut{Name: user})
		h.Administer(meta.PermissionSet{User: user, VHost: "v", Configure: ".*", Write: ".*", Read: ".*"})
	}
	h.Administer(meta.PolicySet{Policy: meta.Policy{VHost: "v", Name: "p", Pattern: "q", ApplyTo: meta.ApplyToAll, Definition: brokertest.Args("max-length", int64(50))}})

	s := h.Nodes[0].ConnectAs(t, "ann", "v")
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	s.MustChange(t, mq.QueueBind{Queue: "q", Exchange: "amq.fanout"})
	return s.PublishNumbers(t, "q", 10)
}

func TestVHostReturnsWithoutTheAccessOfANewUserWithAnOldName(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		want := fillVHost(t, h)
		h.Administer(meta.VHostDelete{Name: "v"})
		h.Administer(meta.UserDelete{Name: "bob"})
		h.Administer(meta.UserPut{Name: "bob"})

		h.Nodes[1].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeletedVHost, 10), trash.UndoOptions{})

		v := h.Nodes[0].View()
		if v.VHost("v").Description != "old" || v.Queue("v", "q").Policy() == nil {
			t.Error("the vhost lacks its description or its policy")
		}
		if v.Permission("bob", "v") != nil {
			t.Error("the new bob has the permissions of the old one")
		}

		s := h.Nodes[0].ConnectAs(t, "ann", "v")
		s.PublishAll(t, "amq.fanout", "", "routed")
		wantQueue(t, s, "q", append(want, "routed"))
		wantNothingKept(t, h)
	})
}

func TestNewVHostWithAnOldNameInheritsNothing(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		want := fillVHost(t, h)
		h.Administer(meta.VHostDelete{Name: "v"})

		// The vhost appears between the check and the undo.
		n := h.Nodes[0]
		plan, err := n.Trash().PlanUndo(t.Context(), n.OnlyEntry(t, trash.DeletedVHost, 10), trash.UndoOptions{})
		if err != nil {
			t.Fatal(err)
		}
		h.Administer(meta.VHostPut{Name: "v"})
		brokertest.WantCode(t, n.Trash().Undo(t.Context(), plan), mq.PreconditionFailed, "was created again")

		e := n.OnlyEntry(t, trash.DeletedVHost, 10)
		if !e.OfEarlierVHost || n.View().Queue("v", "q") != nil {
			t.Fatal("the new vhost has the entry or the queue")
		}

		n.MustUndo(t, e, trash.UndoOptions{JoinsVHost: true})
		if n.View().Permission("ann", "v") != nil {
			t.Error("an old user has access to the joined vhost")
		}
		h.Administer(meta.PermissionSet{User: "ann", VHost: "v", Read: ".*"})
		wantQueue(t, n.ConnectAs(t, "ann", "v"), "q", want)
	})
}

func TestVHostWithMoreQueuesThanOneEntryCanDeclare(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		want := fillVHost(t, h)
		for batch := range 2 {
			var ops []meta.Op
			for i := range meta.OpsMax/2 + 1 {
				ops = append(ops, meta.QueueDeclare{VHost: "v", Name: fmt.Sprint(batch, "-", i), Durable: true, Group: 1})
			}
			h.MustPropose(t, ops...)
		}
		count := h.Nodes[0].View().QueueCountIn("v")
		h.Administer(meta.VHostDelete{Name: "v"})

		h.Nodes[0].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeletedVHost, 10), trash.UndoOptions{})
		if got := h.Nodes[0].View().QueueCountIn("v"); got != count {
			t.Errorf("the vhost has %d queues, want %d", got, count)
		}
		wantQueue(t, h.Nodes[0].ConnectAs(t, "ann", "v"), "q", want)
	})
}

func TestSmallDeletionsDoNotPushOutALargeOne(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 100)
		s.MustChange(t, deleteQ)

		var ops []meta.Op
		for range 1000 {
			ops = append(ops, meta.QueueDeclare{VHost: "/", Name: "small", Durable: true, Group: 1}, meta.QueueDelete{VHost: "/", Name: "small"})
		}
		for range trash.DeletionsMax/1000 + 1 {
			h.MustPropose(t, ops...)
		}
		brokertest.AdvanceTime(5 * time.Second)

		if n := h.Nodes[0].View().TrashLen(); n > trash.DeletionsMax {
			t.Errorf("the metadata have %d entries", n)
		}
		entries := h.Nodes[0].ListTrash(t)
		h.Nodes[0].MustUndo(t, entries[len(entries)-1], trash.UndoOptions{})
		wantQueue(t, s, "q", want)
	})
}

// A memory alarm lowers the limit, which also keeps the test short.
func TestPurgedQueuesCountTowardsTheLimitOfDeletions(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		const limit = trash.DeletionsMax / 10
		s, want := fill(t, h, 100)
		s.MustChange(t, mq.QueuePurge{Name: "q"})
		s.MustChange(t, deleteQ)
		for range limit {
			s.MustDeclare(t, mq.QueueDeclare{Name: "small", Durable: true})
			s.PublishNumbers(t, "small", 1)
			s.MustChange(t, mq.QueuePurge{Name: "small"})
			s.MustChange(t, mq.QueueDelete{Name: "small"})
		}

		h.Nodes[1].SetAlarm(mq.Alarm{Memory: true, Text: "low on memory"})
		brokertest.AdvanceTime(5 * time.Second)
		h.Nodes[1].SetAlarm(mq.Alarm{})

		if n := h.Nodes[0].View().TrashLen(); n > limit || n < limit/2 {
			t.Errorf("the metadata have %d entries", n)
		}
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		entries := h.Nodes[0].ListTrash(t)
		h.Nodes[0].MustUndo(t, entries[len(entries)-1], trash.UndoOptions{To: "q"})
		wantQueue(t, s, "q", want)
	})
}

func TestUndoOfAVHostCanExpireAfterOneDestinationIsDeleted(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		fillVHost(t, h)
		h.MustPropose(t, meta.QueueDeclare{VHost: "v", Name: "empty", Durable: true, Group: 1})
		h.Administer(meta.SetTrashRetention(time.Minute.Milliseconds()))
		h.Administer(meta.VHostDelete{Name: "v"})

		e := h.Nodes[0].OnlyEntry(t, trash.DeletedVHost, 10)
		ops := slices.Concat([]meta.Op{meta.TrashClaim{ID: e.ID}}, h.Nodes[0].View().TrashEntry(e.ID).Definitions())
		h.MustPropose(t, append(ops, meta.TrashUndo{ID: e.ID}, meta.QueueDelete{VHost: "v", Name: "q"}, meta.Unrecoverable{Count: 1})...)

		brokertest.AdvanceTime(5 * time.Second)
		if h.Nodes[0].OnlyEntry(t, trash.DeletedVHost, 10).IsUndoing {
			t.Error("the entry is still being undone")
		}
		brokertest.AdvanceTime(time.Minute)
		wantNothingKept(t, h)
	})
}

func TestUndoneQueuesShareEntries(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		const queues, prefix = 200, "undone-"
		fillVHost(t, h)
		s := h.Nodes[0].ConnectAs(t, "ann", "v")
		for i := range queues {
			s.MustDeclare(t, mq.QueueDeclare{Name: fmt.Sprint(prefix, i), Durable: true})
			s.PublishNumbers(t, fmt.Sprint(prefix, i), 1)
		}
		h.Administer(meta.VHostDelete{Name: "v"})
		brokertest.AdvanceTime(time.Second)

		h.SetCommitDelay(1, time.Millisecond)
		h.SetCommitDelay(2, time.Millisecond)
		before := countEntriesWith(h, prefix)
		h.Nodes[1].MustUndo(t, h.Nodes[0].OnlyEntry(t, trash.DeletedVHost, queues+10), trash.UndoOptions{})
		if entries := countEntriesWith(h, prefix) - before; entries == 0 || entries >= queues/2 {
			t.Errorf("%d entries for %d queues", entries, queues)
		}
	})
}

func countEntriesWith(h *brokertest.Cluster, text string) (count int) {
	for _, log := range []*brokertest.Log{h.Groups[1], h.Groups[2]} {
		log.Mu.Lock()
		for _, entry := range log.Entries {
			if bytes.Contains(entry.Data, []byte(text)) {
				count++
			}
		}
		log.Mu.Unlock()
	}
	return count
}
