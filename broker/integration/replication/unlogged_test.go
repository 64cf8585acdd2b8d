package replication

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/longtest"
	"warren/internal/wallclock"
	"warren/mq"
)

// subscriber is a client of the second node with a server-named queue that is bound to the fanout exchange "x".
type subscriber struct {
	*brokertest.Client
	h     *brokertest.Cluster
	queue string
}

// testSubscriber runs a test with a subscriber whose queue is not in the log.
func testSubscriber(t *testing.T, test func(*testing.T, subscriber)) {
	t.Helper()
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		s := subscriber{Client: h.Nodes[1].Connect(t), h: h}
		s.MustChange(t, mq.ExchangeDeclare{Name: "x", Type: "fanout"}, mq.ExchangeDeclare{Name: "y", Type: "fanout"})
		s.queue = subscribe(t, s.Client, "x")
		v := h.Nodes[0].View()
		if _, unlogged := v.ReservationOf(v.Queue("/", s.queue)); !unlogged {
			t.Fatal("the queue is in the log")
		}
		test(t, s)
	})
}

func subscribe(t *testing.T, s *brokertest.Client, exchange string) (queue string) {
	t.Helper()
	r, err := s.Change(t.Context(), mq.QueueDeclare{Exclusive: true})
	if err != nil {
		t.Fatal(err)
	}
	s.MustChange(t, mq.QueueBind{Queue: r.Queue, Exchange: exchange})
	return r.Queue
}

// wantSources checks the exchanges that the queue is bound to in the View of every node.
func (s subscriber) wantSources(t *testing.T, want ...string) {
	t.Helper()
	for _, n := range s.h.Nodes {
		var got []string
		for b := range n.View().BindingsToQueue("/", s.queue) {
			got = append(got, b.Source)
		}
		if !slices.Equal(got, want) {
			t.Errorf("on %s, the queue is bound to %q, want %q", n.ID, got, want)
		}
	}
}

func (s subscriber) wantDeleted(t *testing.T) {
	t.Helper()
	for _, n := range s.h.Nodes {
		if n.View().Queue("/", s.queue) != nil {
			t.Errorf("%s still has the queue", n.ID)
		}
	}
}

// awaitRelease waits until every reservation has reached the end of its lifetime.
func awaitRelease() { time.Sleep(2 * time.Second) }

func wantReplyCode(t *testing.T, err error, want mq.Code) {
	t.Helper()
	if e, ok := errors.AsType[*mq.Error](err); !ok || e.Code != want {
		t.Errorf("got %v, want code %d", err, want)
	}
}

func TestShortLivedQueuesWriteNoEntries(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		publisher, entries := s.h.Nodes[2].Connect(t), s.h.LogLength(mq.MetadataGroup)
		for range 100 {
			s.MustChange(t, mq.QueueDelete{Name: s.queue})
			s.wantDeleted(t)
			s.queue = subscribe(t, s.Client, "x")
			s.wantSources(t, "x")
			publisher.PublishTo(t, "x", "", "bound", -1)
			publisher.PublishTo(t, "", s.queue, "named", -1)
			if got, _ := s.Drain(t, s.queue); !slices.Equal(got, []string{"bound", "named"}) {
				t.Fatalf("the queue has %q", got)
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		s.wantDeleted(t)
		if n := s.h.LogLength(mq.MetadataGroup) - entries; n != 0 {
			t.Errorf("the log has %d new entries", n)
		}
	})
}

func TestLastingQueueIsLoggedWithItsMessagesAndBindings(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		s.PublishTo(t, "x", "", "m", -1)
		s.MustChange(t, mq.QueueBind{Queue: s.queue, Exchange: "y"}, mq.QueueUnbind{Queue: s.queue, Exchange: "x"})
		awaitRelease()
		for r := range s.h.Nodes[0].View().Reservations() {
			t.Errorf("%+v has not ended", r)
		}
		s.wantSources(t, "y")
		s.WantReady(t, s.queue, 1)
		if created := s.h.Nodes[0].Stats().Created; created != 1 {
			t.Errorf("counted %d creations", created)
		}
	})
}

func TestChangeThatMemberMissesIsLogged(t *testing.T) {
	for name, interrupt := range map[string]func(h *brokertest.Cluster){
		"lost frame":   func(h *brokertest.Cluster) { h.DropFrames(peer.FrameUnlogged, h.Nodes[2]) },
		"disconnected": func(h *brokertest.Cluster) { h.Disconnect(h.Nodes[1], h.Nodes[2]) },
	} {
		t.Run(name+"/bind", func(t *testing.T) {
			testSubscriber(t, func(t *testing.T, s subscriber) {
				interrupt(s.h)
				s.MustChange(t, mq.QueueBind{Queue: s.queue, Exchange: "y"})
				s.wantSources(t, "x", "y")
			})
		})
		t.Run(name+"/delete", func(t *testing.T) {
			testSubscriber(t, func(t *testing.T, s subscriber) {
				interrupt(s.h)
				s.MustChange(t, mq.QueueDelete{Name: s.queue})
				s.wantDeleted(t)
			})
		})
	}
}

// An acknowledgement covers all earlier changes, so a node must not acknowledge the change after a lost one.
func TestChangeAfterLostFrameIsNotAcknowledged(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		var first sync.WaitGroup
		restore := s.h.DropFrames(peer.FrameUnlogged, s.h.Nodes[2])
		first.Go(func() { s.MustChange(t, mq.QueueBind{Queue: s.queue, Exchange: "y"}) })
		synctest.Wait()
		restore()
		subscribe(t, s.h.Nodes[1].Connect(t), "x")
		first.Wait()
		s.wantSources(t, "x", "y")
	})
}

func TestUnloggedBindingEndsWithItsExchange(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		s.h.Nodes[2].Connect(t).MustChange(t, mq.ExchangeDelete{Name: "x"}, mq.ExchangeDeclare{Name: "x", Type: "fanout"})
		s.wantSources(t)
		awaitRelease()
		s.wantSources(t)
	})
}

func TestUnloggedQueueBindsToRecreatedExchange(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		s.MustChange(t, mq.ExchangeDelete{Name: "x"}, mq.ExchangeDeclare{Name: "x", Type: "fanout"}, mq.QueueBind{Queue: s.queue, Exchange: "x"})
		s.wantSources(t, "x")
	})
}

func TestUnloggedQueueEndsWithItsVHostOrIncarnation(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *brokertest.Cluster){
		"vhost": func(t *testing.T, h *brokertest.Cluster) {
			h.MustPropose(t, meta.VHostDelete{Name: "/"}, meta.VHostPut{Name: "/"})
		},
		"incarnation": func(t *testing.T, h *brokertest.Cluster) { h.EndIncarnation(t, h.Nodes[1], time.Millisecond) },
	} {
		t.Run(name, func(t *testing.T) {
			testSubscriber(t, func(t *testing.T, s subscriber) {
				end(t, s.h)
				s.wantDeleted(t)
				awaitRelease()
				s.wantDeleted(t)
				if deleted := s.h.Nodes[0].Stats().Deleted; deleted != 1 {
					t.Errorf("counted %d deletions", deleted)
				}
			})
		})
	}
}

func TestUnloggedBindingKeepsExchangeInUse(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		_, err := s.h.Nodes[2].Connect(t).Change(t.Context(), mq.ExchangeDelete{Name: "x", IfUnused: true})
		wantReplyCode(t, err, mq.PreconditionFailed)
		s.wantSources(t, "x")
	})
}

func TestBindingAndConditionalDeletionDoNotBothSucceed(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		var requests sync.WaitGroup
		other := s.h.Nodes[2].Connect(t)
		blocked, unblock := s.h.StallProposals(mq.MetadataGroup)
		requests.Go(func() { other.MustChange(t, mq.ExchangeDelete{Name: "y", IfUnused: true}) })
		<-blocked
		time.AfterFunc(time.Millisecond, unblock)
		_, err := s.Change(t.Context(), mq.QueueBind{Queue: s.queue, Exchange: "y"})
		wantReplyCode(t, err, mq.NotFound)
		requests.Wait()
	})
}

func TestAutoDeleteExchangeEndsWithUnloggedQueue(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		s.MustChange(t, mq.ExchangeDeclare{Name: "z", Type: "fanout", AutoDelete: true}, mq.QueueBind{Queue: s.queue, Exchange: "z"}, mq.QueueDelete{Name: s.queue})
		if s.h.Nodes[2].View().Exchange("/", "z") != nil {
			t.Error("the exchange has outlived its last binding")
		}
	})
}

func TestOperatorChangesUnloggedQueueThroughOtherNode(t *testing.T) {
	change := func(t *testing.T, s subscriber, op mq.Op) {
		t.Helper()
		if _, err := s.h.Nodes[2].Operator().Editor(mq.User{Name: "guest"}, "/", true).Change(t.Context(), op); err != nil {
			t.Fatal(err)
		}
	}
	testSubscriber(t, func(t *testing.T, s subscriber) {
		change(t, s, mq.QueueBind{Queue: s.queue, Exchange: "y"})
		s.wantSources(t, "x", "y")
	})
	testSubscriber(t, func(t *testing.T, s subscriber) {
		change(t, s, mq.QueueUnbind{Queue: s.queue, Exchange: "x"})
		s.wantSources(t)
	})
	testSubscriber(t, func(t *testing.T, s subscriber) {
		s.PublishTo(t, "x", "", "m", -1)
		change(t, s, mq.QueuePurge{Name: s.queue})
		s.WantReady(t, s.queue, 0)
		change(t, s, mq.QueueDelete{Name: s.queue})
		awaitRelease()
		s.wantDeleted(t)
	})
}

func TestUnloggedQueueCanBePaused(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		s.MustChange(t, mq.QueuePause{Name: s.queue, Paused: true})
		if !s.h.Nodes[2].View().Queue("/", s.queue).IsPaused() {
			t.Error("the queue is not paused")
		}
	})
}

func TestPolicyAndLimitApplyToUnloggedQueue(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		s.PublishTo(t, "x", "", "first", -1)
		s.h.Administer(meta.PolicySet{Policy: meta.Policy{VHost: "/", Name: "p", Pattern: ".*", ApplyTo: meta.ApplyToQueues, Definition: mq.Table{{Key: "max-length", Value: int64(1)}}}})
		s.PublishTo(t, "x", "", "second", -1)
		s.WantReady(t, s.queue, 1)
		s.h.SetLimit(t, meta.VHostLimitsSetting("/"), `{"max-queues": 1}`)
		_, err := s.h.Nodes[2].Connect(t).Change(t.Context(), mq.QueueDeclare{Name: "q", Durable: true})
		wantReplyCode(t, err, mq.PreconditionFailed)
	})
}

// editRecorder is a Watcher that records the creations and deletions of queues and bindings on all nodes.
type editRecorder struct {
	mu    sync.Mutex
	edits []string
}

func (*editRecorder) Enabled() bool { return true }

func (r *editRecorder) Changed(changes []meta.Change) {
	r.mu.Lock()
	defer r.mu.Unlock()
	verbs := map[bool]string{true: "created", false: "deleted"}
	for _, c := range changes {
		switch c := c.(type) {
		case meta.Edited[meta.Queue]:
			r.edits = append(r.edits, "queue."+verbs[c.New != nil])
		case meta.Edited[meta.Binding]:
			r.edits = append(r.edits, "binding."+verbs[c.New != nil])
		}
	}
}

func TestEditsOfUnloggedQueueAreReportedOnce(t *testing.T) {
	for name, end := range map[string]func(*testing.T, subscriber){
		"deleted": func(t *testing.T, s subscriber) { s.MustChange(t, mq.QueueDelete{Name: s.queue}) },
		"logged and deleted": func(t *testing.T, s subscriber) {
			awaitRelease()
			s.MustChange(t, mq.QueueDelete{Name: s.queue})
		},
		"vhost deleted": func(t *testing.T, s subscriber) { s.h.MustPropose(t, meta.VHostDelete{Name: "/"}) },
	} {
		brokertest.RunSimulated(t, func(t *testing.T) {
			r := new(editRecorder)
			h := brokertest.BuildCluster(t, 3, 1, 0, func(_ int, o *broker.Options) { o.Watcher = r })
			s := h.Nodes[1].Connect(t)
			end(t, subscriber{s, h, subscribe(t, s, "amq.fanout")})
			awaitRelease()
			r.mu.Lock()
			defer r.mu.Unlock()
			slices.Sort(r.edits)
			if want := []string{"binding.created", "binding.deleted", "queue.created", "queue.deleted"}; !slices.Equal(r.edits, want) {
				t.Errorf("%s: got %q, want %q", name, r.edits, want)
			}
		})
	}
}

func TestSnapshotOmitsUnloggedChanges(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		snapshot, err := s.h.Nodes[0].Metadata().Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		var b bytes.Buffer
		if _, err := snapshot.WriteTo(&b); err != nil || bytes.Contains(b.Bytes(), []byte(s.queue)) {
			t.Errorf("the snapshot has the queue, or has failed: %v", err)
		}
		if err := s.h.Nodes[2].Metadata().Restore(&b); err != nil {
			t.Fatal(err)
		}
		s.wantSources(t, "x")
	})
}

// restartProcess replaces a node of a cluster without messages. The new one has replayed the metadata log, and
// has no incarnation yet.
func restartProcess(h *brokertest.Cluster, index int) *brokertest.Node {
	h.Crash(h.Nodes[index])
	n := &brokertest.Node{ID: h.Nodes[index].ID, Cluster: h, ConnectedTo: map[mq.NodeID]bool{}, DisconnectedAt: map[mq.NodeID]time.Time{}}
	n.Cond = sync.NewCond(&n.Mu)
	n.Broker = broker.New(n, broker.Options{Clock: wallclock.Func(func() int64 { return time.Now().UnixMilli() }), Log: slog.New(slog.DiscardHandler)})
	synctest.Wait()
	h.Nodes[index] = n
	l := h.Groups[mq.MetadataGroup]
	n.Metadata().Start(brokertest.Replica{Log: l, Node: n})
	n.AddShard(1, nil).Start(brokertest.Replica{Log: h.Groups[1], Node: n})
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.Applied[n.ID] = 0
	l.CatchUp(n)
	n.Start()
	return n
}

func TestStartingNodeWaitsForUnloggedChanges(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		n := restartProcess(s.h, 2)
		s.h.Reconnect(n, s.h.Nodes[0]) // but not the owner
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := n.BeginIncarnation(ctx, string(n.ID), "addr"); err != nil {
			t.Fatal(err)
		}
		s.wantSources(t, "x")
	})
}

func TestManyQueuesAndBindingsTakeFewSmallEntries(t *testing.T) {
	longtest.Require(t, "declares 3000 queues")
	testSubscriber(t, func(t *testing.T, s subscriber) {
		const count = 1500
		entries := s.h.LogLength(mq.MetadataGroup)
		longest := s.h.LongestFrame(func() {
			for i := range count {
				s.MustChange(t, mq.QueueDelete{Name: subscribe(t, s.Client, "y")})
				s.MustChange(t, mq.QueueBind{Queue: subscribe(t, s.Client, "y"), Exchange: "x", RoutingKey: fmt.Sprint(i)})
			}
		})
		if n := s.h.LogLength(mq.MetadataGroup) - entries; n > count/10 || longest > 64<<10 {
			t.Errorf("%d entries, and a frame of %d bytes", n, longest)
		}
		if v := s.h.Nodes[2].View(); v.QueueCount() != count+1 || v.BindingCount() != 2*count+1 {
			t.Errorf("%d queues and %d bindings", v.QueueCount(), v.BindingCount())
		}
	})
}

func TestRandomNameIsUnloggedWhateverItsPrefix(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		for name, isRandom := range map[string]bool{"stomp-subscription-random": true, "stomp-subscription-chosen": false} {
			s.MustChange(t, mq.QueueDeclare{Name: name, Exclusive: true, IsNameRandom: isRandom})
			v := s.h.Nodes[0].View()
			if _, unlogged := v.ReservationOf(v.Queue("/", name)); unlogged != isRandom {
				t.Errorf("%s is unlogged: %v", name, unlogged)
			}
		}

		awaitRelease()
		if s.h.Nodes[0].View().Queue("/", "stomp-subscription-random") == nil {
			t.Error("the release has lost the queue")
		}
	})
}

func TestDeletedRandomNameCanBeDeclaredByAnotherClient(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		s.queue = "random"
		s.MustChange(t, mq.QueueDeclare{Name: s.queue, Exclusive: true, IsNameRandom: true}, mq.QueueBind{Queue: s.queue, Exchange: "x"}, mq.QueueDelete{Name: s.queue})
		other := s.h.Nodes[2].Connect(t)
		other.MustChange(t, mq.QueueDeclare{Name: s.queue, Durable: true}, mq.QueueBind{Queue: s.queue, Exchange: "y"})
		s.wantSources(t, "y")

		awaitRelease()
		s.wantSources(t, "y")
	})
}

func TestBindingsThatArriveTogetherStayUnlogged(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		bindings := []mq.Op{mq.QueueBind{Queue: s.queue, Exchange: "y"}, mq.QueueBind{Queue: s.queue, Exchange: "amq.fanout"}}
		if replies, err := s.ChangeTogether(t.Context(), slices.Values(bindings)); len(replies) > 0 || err != nil {
			t.Errorf("%d bindings were committed (%v)", len(replies), err)
		}
	})
}
