package transfer

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// evacuationTest has a transient queue q with one message on owner, and has redeclared it through user.
type evacuationTest struct {
	*brokertest.Cluster
	metadataLeader, owner, user *brokertest.Node
	client                      *brokertest.Client // of user
	stopping                    atomic.Bool        // of owner
}

func newEvacuationTest(t *testing.T) *evacuationTest {
	t.Helper()
	e := new(evacuationTest)
	e.Cluster = brokertest.BuildCluster(t, 3, 1, 0, func(i int, o *broker.Options) {
		if i == 1 {
			o.Stopping = e.stopping.Load
		}
	})
	e.metadataLeader, e.owner, e.user, e.client = e.Nodes[0], e.Nodes[1], e.Nodes[2], e.Nodes[2].Connect(t)
	e.addQueue("q")
	return e
}

func (e *evacuationTest) addQueue(name string) {
	e.owner.Connect(e.T).MustDeclare(e.T, mq.QueueDeclare{Name: name})
	e.client.MustDeclare(e.T, mq.QueueDeclare{Name: name})
	e.publish(name, "first")
}

func (e *evacuationTest) publish(queue, body string) {
	e.T.Helper()
	acks := brokertest.NewConfirms()
	e.client.MustPublish(e.T, queue, body, acks, 1)
	testwait.For(e.T, "the confirm", func() bool { return acks.Count() == 1 })
}

func (e *evacuationTest) propose(ops ...meta.Op) {
	e.T.Helper()
	if _, err := e.metadataLeader.Propose(e.T.Context(), ops...); err != nil {
		e.T.Fatal(err)
	}
}

// stopOwner evacuates the owner as a shutdown does.
func (e *evacuationTest) stopOwner() {
	e.stopping.Store(true)
	evacuateWithoutClients(e.owner)
}

func evacuateWithoutClients(n *brokertest.Node) {
	clientsClosed := make(chan struct{})
	close(clientsClosed)
	n.EvacuateStopping(clientsClosed)
}

// kill crashes a node and ends its incarnation.
func (e *evacuationTest) kill(n *brokertest.Node) {
	e.Crash(n)
	e.propose(meta.IncarnationEnd{Incarnation: n.Parts().Peers.IncarnationID()})
}

// drainUntilActivation starts to drain the owner, and returns when the move's last step was sent and dropped.
// All nodes hold back the queue's traffic at that point. done receives the result of the drain.
func (e *evacuationTest) drainUntilActivation() (done chan bool) {
	var dropped atomic.Bool
	e.Mu.Lock()
	e.DropFrame = func(_, _ mq.NodeID, frame []byte) bool {
		p := fields.Read(frame)
		if kind, _, call, _, _ := p.Byte(), p.Uint(), p.Byte(), p.Uint(), p.Uint(); kind != peer.FrameCall || call != peer.CallStep.Number() {
			return false
		}
		r, _ := queue.CheckStep(p.Rest())
		return r.Step == queue.StepActivate && !dropped.Swap(true)
	}
	e.Mu.Unlock()
	e.propose(meta.BeginMaintenance(e.owner.ID))
	done = make(chan bool, 1)
	go func() { done <- e.owner.EvacuateDrained(e.T.Context()) }()
	testwait.For(e.T, "the last step", dropped.Load)
	return done
}

func (e *evacuationTest) wantQueue(name string, on *brokertest.Node, ready uint64) {
	e.T.Helper()
	q := e.metadataLeader.View().Queue("/", name)
	if q == nil || q.Owner != on.Parts().Peers.IncarnationID() || q.Leaving != nil {
		e.T.Fatalf("queue = %+v, want it on %s", q, on.ID)
	}
	if st, err := e.metadataLeader.Stat(e.T.Context(), q); err != nil || st.Ready != ready {
		e.T.Fatalf("%s has %d ready messages (error %v), want %d", name, st.Ready, err, ready)
	}
}

func TestEvacuationMovesManyQueues(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		const queues = 300
		e := newEvacuationTest(t)
		for i := range queues {
			e.addQueue(fmt.Sprint(i))
		}
		for range 3 { // several pages
			e.publish("q", strings.Repeat("x", 700_000))
		}
		e.SetCommitDelay(mq.MetadataGroup, 5*time.Millisecond)
		e.stopOwner()
		e.kill(e.owner)
		e.wantQueue("q", e.user, 4)
		for i := range queues {
			e.wantQueue(fmt.Sprint(i), e.user, 1)
		}
	})
}

func TestEvacuationKeepsRedeclaredAutoDeleteQueue(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		declare, old := mq.QueueDeclare{Name: "auto", AutoDelete: true}, e.owner.Connect(t)
		old.MustDeclare(t, declare)
		old.MustConsume(t, mq.ConsumeSpec{Queue: "auto"}, brokertest.NewInbox())
		e.publish("auto", "m")
		e.stopping.Store(true)
		clientsClosed := make(chan struct{})
		var wg sync.WaitGroup
		wg.Go(func() { e.owner.EvacuateStopping(clientsClosed) })
		wg.Go(func() { e.client.MustDeclare(t, declare) })
		synctest.Wait()
		if err := old.Close(); err != nil {
			t.Error(err)
		}
		close(clientsClosed)
		wg.Wait()
		e.wantQueue("auto", e.user, 1)
	})
}

func TestEvacuationOmitsNodeThatIsDown(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		down := e.metadataLeader
		e.SetLeader(mq.MetadataGroup, e.user)
		e.metadataLeader = e.user
		e.kill(down)
		e.stopOwner()
		e.wantQueue("q", e.user, 1)
	})
}

func TestEvacuationPurgesOnlyWhenStopping(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		e.user.SetAlarm(mq.Alarm{Memory: true, Text: "low on memory"})
		e.owner.AwaitAlarm(t, e.user, "low on memory")
		e.propose(meta.BeginMaintenance(e.owner.ID))
		e.owner.EvacuateDrained(t.Context())
		e.wantQueue("q", e.owner, 1)
		e.stopOwner()
		e.wantQueue("q", e.user, 0)
	})
}

func TestEvacuationSurvivesCrashOfDestination(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		done := e.drainUntilActivation()
		e.kill(e.user)
		if <-done {
			t.Error("the drain reported success")
		}
		e.client = e.metadataLeader.Connect(t)
		e.publish("q", "second")
		e.wantQueue("q", e.owner, 2)
		e.client.MustDeclare(t, mq.QueueDeclare{Name: "q"})
		e.stopOwner()
		e.wantQueue("q", e.metadataLeader, 2)
	})
}

func TestCrashDuringEvacuationDeletesQueueAndCopy(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		id := e.user.View().Queue("/", "q").ID
		done := e.drainUntilActivation()
		e.kill(e.owner)
		<-done
		testwait.For(t, "the removal of the copy", func() bool {
			return e.user.State(t, mq.LocalGroup(e.user.Parts().Peers.IncarnationID())).Queue(id) == nil
		})
		e.client.MustDeclare(t, mq.QueueDeclare{Name: "q"})
		e.publish("q", "second")
		e.wantQueue("q", e.user, 1)
	})
}

func TestEvacuationIsRetriedAfterMetadataLeaderChange(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		done := e.drainUntilActivation()
		e.SetLeader(mq.MetadataGroup, e.user)
		e.stopOwner() // while the drain's attempt is still open
		<-done
		e.wantQueue("q", e.user, 1)
	})
}

func TestEvacuatedQueueIsEvacuatedAgain(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		e.metadataLeader.Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "q"})
		e.propose(meta.BeginMaintenance(e.owner.ID))
		e.owner.EvacuateDrained(t.Context())
		e.wantQueue("q", e.user, 1)
		evacuateWithoutClients(e.user)
		e.wantQueue("q", e.metadataLeader, 1)
	})
}

func TestStoppingNodesDoNotPassQueueBackAndForth(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		e.SetCommitDelay(mq.MetadataGroup, 20*time.Millisecond)
		clientsClosed, start := make(chan struct{}), time.Now()
		var wg sync.WaitGroup
		for _, n := range e.Nodes {
			wg.Go(func() { n.EvacuateStopping(clientsClosed) })
		}
		time.Sleep(time.Second)
		arrived := e.metadataLeader.View().Queue("/", "q").Arrived
		time.Sleep(time.Second)
		close(clientsClosed)
		wg.Wait()
		if took := time.Since(start); took > 3*time.Second || e.metadataLeader.View().Queue("/", "q").Arrived != arrived {
			t.Errorf("the queue kept moving; the nodes stopped after %v", took)
		}
	})
}

func TestEvacuationKeepsAutoDeleteExchangeOfUnsharedQueue(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		exchange, bind := mq.ExchangeDeclare{Name: "x", Type: "fanout", AutoDelete: true}, mq.QueueBind{Queue: "bound", Exchange: "x"}
		e.owner.Connect(t).MustChange(t, exchange, mq.QueueDeclare{Name: "bound"}, bind,
			mq.QueueDeclare{Name: "unshared"}, mq.QueueBind{Queue: "unshared", Exchange: "amq.fanout"})
		e.stopOwner()
		e.client.MustChange(t, exchange)
		e.kill(e.owner)
		e.client.MustChange(t, mq.QueueDeclare{Name: "bound"}, bind)
		if e.user.View().Queue("/", "unshared") != nil {
			t.Error("a queue without an auto-delete exchange has outlived its node")
		}
	})
}

func TestWaitingPublishFollowsEvacuatedQueue(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		e.metadataLeader.SetAlarm(mq.Alarm{Disk: true, Text: "low on disk"})
		blocked, done := e.metadataLeader.Connect(t).PublishAsync(t.Context(), "q")
		<-blocked
		e.stopOwner()
		e.kill(e.owner)
		e.metadataLeader.SetAlarm(mq.Alarm{})
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		e.wantQueue("q", e.user, 2)
	})
}

func TestSlowEvacuationDoesNotDelayOrPurgeSmallQueue(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		e.owner.Connect(t).MustChange(t, mq.QueueDeclare{Name: "small"}, mq.QueueDeclare{Name: "large"})
		e.publish("small", "m")
		for range 3 {
			e.publish("large", strings.Repeat("x", 700_000))
		}
		slow := uint64(e.user.View().Queue("/", "q").ID)
		e.Mu.Lock()
		e.DropFrame = func(_, _ mq.NodeID, frame []byte) bool {
			p := fields.Read(frame)
			kind, _, call, _, id := p.Byte(), p.Uint(), p.Byte(), p.Uint(), p.Uint()
			return kind == peer.FrameCall && call == peer.CallStep.Number() && id == slow
		}
		e.Mu.Unlock()
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(e.stopOwner)
		time.Sleep(7 * time.Second) // beyond the time for copying
		e.client.MustChange(t, mq.QueueDeclare{Name: "small"}, mq.QueueDeclare{Name: "large"})
		synctest.Wait()
		e.wantQueue("small", e.user, 1)
		e.wantQueue("large", e.user, 0)
	})
}

func TestPauseSurvivesEvacuation(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		e, in := newEvacuationTest(t), brokertest.NewInbox()
		e.client.SetPaused(t, true)
		e.client.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		e.stopOwner()
		e.kill(e.owner)
		in.ExpectDeliveries(t, 0)
		e.client.SetPaused(t, false)
		in.ExpectDeliveries(t, 1)
	})
}
