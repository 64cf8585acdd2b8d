package streamgroup

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"warren/frontend/stream/wire"
	"warren/management/api"
	"warren/test/harness/fault"
)

// soon is shorter than the interval between the nodes' periodic reports. A change that occurs within this
// time did not wait for a periodic report.
const soon = 300 * time.Millisecond

// createSuperStream creates the super stream s, and returns the node that leads its partition s-1, and the
// other two.
func (w *fixture) createSuperStream() (leader, second, third int) {
	if _, ok := w.ctl("add_super_stream", "s"); !ok {
		w.t.Fatal("add_super_stream failed")
	}
	<-time.After(5 * time.Second) // the new groups spread their leaders
	leader = w.leader("s-1")
	return leader, leader%3 + 1, (leader+1)%3 + 1
}

func TestActivationOrder(t *testing.T) {
	simulate(t, 3, func(w *fixture) {
		must(w.connect(1).Call(&wire.Create{Stream: "s"}))
		w.publish(1, "s")
		a, b := w.consume("a", 2, "s", "", 0), w.consume("b", 1, "s", "", 0)
		w.consume("c", 3, "s", "", 0)
		w.expect(soon, "a+ a0")
		w.equal("groups", w.rows("stream reference partition_index consumers", "list_stream_consumer_groups"), "s group -1 3")
		w.equal("members", w.rows("state", "list_stream_group_consumers", "stream=s", "reference=group"),
			"active (connected); waiting (connected); waiting (connected)")
		w.publish(1, "s")
		w.expect(20*time.Second, "a1")
		must(0, a.Send(&wire.StoreOffset{Reference: "group", Stream: "s", Offset: 0}, &wire.Unsubscribe{}))
		w.expect(soon, "b+ b1")
		b.socket.Close()
		w.expect(soon, "c+ c1")
	})
}

func TestPartitionIndexSelectsConsumer(t *testing.T) {
	simulate(t, 3, func(w *fixture) {
		leader, second, third := w.createSuperStream()
		w.publish(leader, "s-1")
		w.consume("a", second, "s-1", "s", 10*time.Second)
		w.expect(soon, "a+ a0")
		b := w.consume("b", third, "s-1", "s", never)
		w.expect(soon, "a-")
		w.publish(leader, "s-1")
		w.expect(7*time.Second, "")
		w.expect(time.Second, "b+ b1")
		w.consume("c", leader, "s-1", "s", 0)
		w.expect(3*time.Second, "") // 1 modulo 3 is still b
		w.equal("a consumer without the super stream", code(w.connect(1), subscription("s-1", "")), wire.PreconditionFailed)
		b.socket.Close()
		w.expect(soon, "c+ c1")
	})
}

func TestUnresponsiveConsumerReplaced(t *testing.T) {
	simulate(t, 1, func(w *fixture) {
		w.ctl("add_super_stream", "s")
		w.consume("a", 1, "s-1", "s", never)
		w.expect(soon, "a+")
		w.consume("b", 1, "s-1", "s", 0)
		w.expect(59*time.Second, "a-")
		w.expect(2*time.Second, "b+")
	})
}

// The previous active consumer's node is slow to commit the stored offset, but the next active consumer must
// still read that offset.
func TestSuccessorReadsStoredOffset(t *testing.T) {
	simulate(t, 3, func(w *fixture) {
		leader, second, third := w.createSuperStream()
		w.publish(leader, "s-1")
		w.consume("a", second, "s-1", "s", 0)
		w.expect(soon, "a+ a0")
		w.publish(leader, "s-1")
		w.expect(soon, "a1")
		go w.Inject(fault.Fault{Kind: fault.StallDisk, Node: second - 1, Lasts: 2 * time.Second})
		go w.Inject(fault.Fault{Kind: fault.StallDisk, Node: third - 1, Lasts: 2 * time.Second})
		<-time.After(time.Millisecond)
		w.consume("b", leader, "s-1", "s", 0)
		w.expect(5*time.Second, "a- b+")
		w.publish(leader, "s-1")
		w.expect(soon, "b2")
	})
}

func TestActiveConsumerSurvivesLeaderChange(t *testing.T) {
	for _, kind := range []fault.Kind{fault.Kill, fault.Isolate, fault.Drain} {
		t.Run(string(kind), func(t *testing.T) {
			simulate(t, 3, func(w *fixture) {
				leader, second, third := w.createSuperStream()
				w.consume("a", third, "s-1", "s", 0)
				w.expect(soon, "a+")
				w.consume("b", second, "s-1", "s", 0)
				w.expect(soon, "a- b+")
				go w.Inject(fault.Fault{Kind: kind, Node: leader - 1, Lasts: 15 * time.Second})
				w.expect(12*time.Second, "")
				w.publish(second, "s-1")
				w.expect(20*time.Second, "b0")
			})
		})
	}
}

func TestConsumerOnLostNodeReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		kind  fault.Kind
		leads bool
		after time.Duration
		want  string
	}{
		"killed leader":     {fault.Kill, true, 3 * time.Second, "b+"},
		"isolated follower": {fault.Isolate, false, 12 * time.Second, "a- b+"},
		"isolated leader":   {fault.Isolate, true, 12 * time.Second, "a- b+"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(w *fixture) {
				leader, lost, other := w.createSuperStream()
				if c.leads {
					lost = leader
				}
				w.consume("a", lost, "s-1", "", 0)
				w.consume("b", other, "s-1", "", 0)
				w.expect(soon, "a+")
				go w.Inject(fault.Fault{Kind: c.kind, Node: lost - 1, Lasts: 15 * time.Second})
				w.expect(c.after, c.want)
				w.expect(27*time.Second-c.after, "") // the node's return changes nothing
				w.publish(other, "s-1")
				w.expect(soon, "b0")
			})
		})
	}
}

// The new leader's metadata does not yet list the active consumer's node, and that node cannot report its
// consumers.
func TestNewLeaderWaitsForJoinedNode(t *testing.T) {
	simulate(t, 3, func(w *fixture) {
		const joined, lasts = 4, 15 * time.Second
		leader, lagging, other := w.createSuperStream()
		w.consume("b", other, "s-1", "s", 0)
		w.expect(soon, "b+")
		go w.Inject(fault.Fault{Kind: fault.LagMetadata, Node: lagging - 1, Amount: lasts, Lasts: lasts})
		go w.Inject(fault.Fault{Kind: fault.Grow})
		for w.Size() < joined {
			<-time.After(soon)
		}
		w.consume("a", joined, "s-1", "s", 0)
		w.expect(soon, "b- a+")

		// Make the other node miss an entry, so that the node with lagging metadata wins the election.
		c := w.connect(leader)
		go w.Inject(fault.Fault{Kind: fault.Isolate, Node: other - 1, Lasts: 100 * time.Millisecond})
		<-time.After(time.Millisecond)
		must(0, c.Send(&wire.StoreOffset{Stream: "s-1", Reference: "unrelated"}))
		<-time.After(90 * time.Millisecond)
		go w.Inject(fault.Fault{Kind: fault.Kill, Node: leader - 1, Lasts: lasts})
		go w.Inject(fault.Fault{Kind: fault.Isolate, Node: joined - 1, Lasts: lasts})
		w.expect(12*time.Second, "a- b+")
		<-time.After(lasts) // until the faults have ended
	})
}

// The new leader has seen the active consumer's node crash, but has missed its restart.
func TestNewLeaderWaitsForRestartedNode(t *testing.T) {
	simulate(t, 3, func(w *fixture) {
		const apart, lasts = 16 * time.Second, 15 * time.Second // apart outlasts an election and the wait after it
		leader, successor, restarted := w.createSuperStream()
		go w.Inject(fault.Fault{Kind: fault.Kill, Node: restarted - 1, Lasts: 2 * time.Second})
		<-time.After(time.Second)
		go w.Inject(fault.Fault{Kind: fault.Isolate, Node: successor - 1, Lasts: apart})
		<-time.After(apart - time.Second)
		w.consume("a", restarted, "s-1", "", 0)
		w.expect(900*time.Millisecond, "a+")
		go w.Inject(fault.Fault{Kind: fault.Isolate, Node: restarted - 1, Lasts: lasts})
		<-time.After(200 * time.Millisecond)
		go w.Inject(fault.Fault{Kind: fault.Drain, Node: leader - 1, Lasts: lasts})
		w.consume("c", successor, "s-1", "", 0)
		w.expect(12*time.Second, "a- c+")
		<-time.After(lasts) // until the faults have ended
	})
}

// The operator removes a leader that is isolated but still running, while the active consumer on that node
// still has a lease.
func TestNewLeaderWaitsForRemovedNode(t *testing.T) {
	simulate(t, 3, func(w *fixture) {
		lost, second, third := w.createSuperStream()
		w.consume("a", lost, "s-1", "", 0)
		w.expect(soon, "a+")
		healed := make(chan struct{})
		go func() {
			w.Inject(fault.Fault{Kind: fault.Isolate, Node: lost - 1, Lasts: 12 * time.Second})
			close(healed)
		}()
		forget := must(json.Marshal(api.Request{Verb: "forget_cluster_node", Args: []string{w.Name(lost)}}))
		for status := 0; status != http.StatusOK; status, _ = w.request(second, "POST", api.ControlPath, string(forget)) {
			<-time.After(soon)
		}
		w.consume("b", third, "s-1", "", 0)
		w.expect(9*time.Second, "a- b+")
		<-healed
	})
}
