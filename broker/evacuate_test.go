package broker

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// evacuationTest has a transient queue q with one message on owner, and has redeclared it through user.
type evacuationTest struct {
	*testCluster
	metadataLeader, owner, user *testNode
	client                      *client     // of user
	stopping                    atomic.Bool // of owner
}

func newEvacuationTest(t *testing.T) *evacuationTest {
	t.Helper()
	e := new(evacuationTest)
	e.testCluster = buildCluster(t, 3, 1, 0, func(i int, o *Options) {
		if i == 1 {
			o.Stopping = e.stopping.Load
		}
	})
	e.metadataLeader, e.owner, e.user, e.client = e.nodes[0], e.nodes[1], e.nodes[2], e.nodes[2].open(t)
	e.propose(meta.SettingPut{Name: meta.LevelSetting, Value: fmt.Sprint(meta.LevelEvacuation)})
	e.addQueue("q")
	return e
}

func (e *evacuationTest) addQueue(name string) {
	e.owner.open(e.t).mustDeclare(e.t, mq.QueueDeclare{Name: name})
	e.client.mustDeclare(e.t, mq.QueueDeclare{Name: name})
	e.publish(name, "first")
}

func (e *evacuationTest) publish(queue, body string) {
	e.t.Helper()
	acks := newConfirms()
	e.client.mustPublish(e.t, queue, body, acks, 1)
	testwait.For(e.t, "the confirm", func() bool { return acks.count() == 1 })
}

func (e *evacuationTest) propose(ops ...meta.Op) {
	e.t.Helper()
	if _, err := e.metadataLeader.Propose(e.t.Context(), ops...); err != nil {
		e.t.Fatal(err)
	}
}

// stopOwner evacuates the owner as a shutdown does.
func (e *evacuationTest) stopOwner() {
	e.stopping.Store(true)
	e.owner.evacuateWithoutClients()
}

func (n *testNode) evacuateWithoutClients() {
	clientsClosed := make(chan struct{})
	close(clientsClosed)
	n.EvacuateStopping(clientsClosed)
}

// kill crashes a node and ends its incarnation.
func (e *evacuationTest) kill(n *testNode) {
	e.crash(n)
	e.propose(meta.IncarnationEnd{Incarnation: n.peers.IncarnationID()})
}

// drainUntilActivation starts to drain the owner, and returns when the move's last step was sent and dropped.
// All nodes hold back the queue's traffic at that point. done receives the result of the drain.
func (e *evacuationTest) drainUntilActivation() (done chan bool) {
	var dropped atomic.Bool
	e.mu.Lock()
	e.dropFrame = func(_, _ mq.NodeID, frame []byte) bool {
		p := fields.Read(frame)
		if kind, _, call, _, _ := p.Byte(), p.Uint(), p.Byte(), p.Uint(), p.Uint(); kind != peer.FrameCall || call != peer.CallStep {
			return false
		}
		r, _ := queue.CheckStep(p.Rest())
		return r.Step == queue.StepActivate && !dropped.Swap(true)
	}
	e.mu.Unlock()
	e.propose(meta.BeginMaintenance(e.owner.id))
	done = make(chan bool, 1)
	go func() { done <- e.owner.EvacuateDrained(e.t.Context()) }()
	testwait.For(e.t, "the last step", dropped.Load)
	return done
}

func (e *evacuationTest) wantQueue(name string, on *testNode, ready uint64) {
	e.t.Helper()
	q := e.metadataLeader.View().Queue("/", name)
	if q == nil || q.Owner != on.peers.IncarnationID() || q.Leaving != nil {
		e.t.Fatalf("queue = %+v, want it on %s", q, on.id)
	}
	if st, err := e.metadataLeader.Stat(e.t.Context(), q); err != nil || st.Ready != ready {
		e.t.Fatalf("%s has %d ready messages (error %v), want %d", name, st.Ready, err, ready)
	}
}

func TestEvacuationMovesManyQueues(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		const queues = 300
		e := newEvacuationTest(t)
		for i := range queues {
			e.addQueue(fmt.Sprint(i))
		}
		for range 3 { // several pages
			e.publish("q", strings.Repeat("x", 700_000))
		}
		e.setCommitDelay(mq.MetadataGroup, 5*time.Millisecond)
		e.stopOwner()
		e.kill(e.owner)
		e.wantQueue("q", e.user, 4)
		for i := range queues {
			e.wantQueue(fmt.Sprint(i), e.user, 1)
		}
	})
}

func TestEvacuationKeepsRedeclaredAutoDeleteQueue(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		declare, old := mq.QueueDeclare{Name: "auto", AutoDelete: true}, e.owner.open(t)
		old.mustDeclare(t, declare)
		old.mustConsume(t, mq.ConsumeSpec{Queue: "auto"}, newInbox())
		e.publish("auto", "m")
		e.stopping.Store(true)
		clientsClosed := make(chan struct{})
		var wg sync.WaitGroup
		wg.Go(func() { e.owner.EvacuateStopping(clientsClosed) })
		wg.Go(func() { e.client.mustDeclare(t, declare) })
		synctest.Wait()
		if err := old.Close(); err != nil {
			t.Error(err)
		}
		close(clientsClosed)
		wg.Wait()
		e.wantQueue("auto", e.user, 1)
	})
}

func TestEvacuationNeedsFeatureLevel(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		e.propose(meta.SettingPut{Name: meta.LevelSetting, Value: fmt.Sprint(meta.LevelEvacuation - 1)})
		e.stopOwner()
		e.wantQueue("q", e.owner, 1)
	})
}

func TestEvacuationOmitsNodeThatIsDown(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		down := e.metadataLeader
		e.setLeader(mq.MetadataGroup, e.user)
		e.metadataLeader = e.user
		e.kill(down)
		e.stopOwner()
		e.wantQueue("q", e.user, 1)
	})
}

func TestEvacuationPurgesOnlyWhenStopping(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		e.user.SetAlarm("low on memory")
		e.owner.awaitAlarm(t, e.user, "low on memory")
		e.propose(meta.BeginMaintenance(e.owner.id))
		e.owner.EvacuateDrained(t.Context())
		e.wantQueue("q", e.owner, 1)
		e.stopOwner()
		e.wantQueue("q", e.user, 0)
	})
}

func TestEvacuationSurvivesCrashOfDestination(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		done := e.drainUntilActivation()
		e.kill(e.user)
		if <-done {
			t.Error("the drain reported success")
		}
		e.client = e.metadataLeader.open(t)
		e.publish("q", "second")
		e.wantQueue("q", e.owner, 2)
		e.client.mustDeclare(t, mq.QueueDeclare{Name: "q"})
		e.stopOwner()
		e.wantQueue("q", e.metadataLeader, 2)
	})
}

func TestCrashDuringEvacuationDeletesQueueAndCopy(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		id := e.user.View().Queue("/", "q").ID
		done := e.drainUntilActivation()
		e.kill(e.owner)
		<-done
		testwait.For(t, "the removal of the copy", func() bool { return e.user.state(t, mq.LocalGroup(e.user.peers.IncarnationID())).Queue(id) == nil })
		e.client.mustDeclare(t, mq.QueueDeclare{Name: "q"})
		e.publish("q", "second")
		e.wantQueue("q", e.user, 1)
	})
}

func TestEvacuationIsRetriedAfterMetadataLeaderChange(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		done := e.drainUntilActivation()
		e.setLeader(mq.MetadataGroup, e.user)
		e.stopOwner() // while the drain's attempt is still open
		<-done
		e.wantQueue("q", e.user, 1)
	})
}

func TestEvacuatedQueueIsEvacuatedAgain(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		e.metadataLeader.open(t).mustDeclare(t, mq.QueueDeclare{Name: "q"})
		e.propose(meta.BeginMaintenance(e.owner.id))
		e.owner.EvacuateDrained(t.Context())
		e.wantQueue("q", e.user, 1)
		e.user.evacuateWithoutClients()
		e.wantQueue("q", e.metadataLeader, 1)
	})
}

func TestStoppingNodesDoNotPassQueueBackAndForth(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		e.setCommitDelay(mq.MetadataGroup, 20*time.Millisecond)
		clientsClosed, start := make(chan struct{}), time.Now()
		var wg sync.WaitGroup
		for _, n := range e.nodes {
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
	runSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		exchange, bind := mq.ExchangeDeclare{Name: "x", Type: "fanout", AutoDelete: true}, mq.QueueBind{Queue: "bound", Exchange: "x"}
		e.owner.open(t).mustChange(t, exchange, mq.QueueDeclare{Name: "bound"}, bind,
			mq.QueueDeclare{Name: "unshared"}, mq.QueueBind{Queue: "unshared", Exchange: "amq.fanout"})
		e.stopOwner()
		e.client.mustChange(t, exchange)
		e.kill(e.owner)
		e.client.mustChange(t, mq.QueueDeclare{Name: "bound"}, bind)
		if e.user.View().Queue("/", "unshared") != nil {
			t.Error("a queue without an auto-delete exchange has outlived its node")
		}
	})
}

func TestWaitingPublishFollowsEvacuatedQueue(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		e.metadataLeader.SetAlarm("low on disk")
		blocked, done := e.metadataLeader.open(t).publishAsync(t.Context(), "q")
		<-blocked
		e.stopOwner()
		e.kill(e.owner)
		e.metadataLeader.SetAlarm("")
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		e.wantQueue("q", e.user, 2)
	})
}

func TestSlowEvacuationDoesNotDelayOrPurgeSmallQueue(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		e := newEvacuationTest(t)
		e.owner.open(t).mustChange(t, mq.QueueDeclare{Name: "small"}, mq.QueueDeclare{Name: "large"})
		e.publish("small", "m")
		for range 3 {
			e.publish("large", strings.Repeat("x", 700_000))
		}
		slow := uint64(e.user.View().Queue("/", "q").ID)
		e.mu.Lock()
		e.dropFrame = func(_, _ mq.NodeID, frame []byte) bool {
			p := fields.Read(frame)
			kind, _, call, _, id := p.Byte(), p.Uint(), p.Byte(), p.Uint(), p.Uint()
			return kind == peer.FrameCall && call == peer.CallStep && id == slow
		}
		e.mu.Unlock()
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(e.stopOwner)
		time.Sleep(7 * time.Second) // beyond the time for copying
		e.client.mustChange(t, mq.QueueDeclare{Name: "small"}, mq.QueueDeclare{Name: "large"})
		synctest.Wait()
		e.wantQueue("small", e.user, 1)
		e.wantQueue("large", e.user, 0)
	})
}
