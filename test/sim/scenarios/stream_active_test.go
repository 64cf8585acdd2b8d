package scenarios

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"warren/frontend/stream/wire"
	"warren/management/api"
	"warren/test/harness/fault"
)

// shortWait is shorter than the interval between the nodes' periodic reports. A change that occurs within this
// time did not wait for a periodic report.
const shortWait = 300 * time.Millisecond

// createSuperStream creates the super stream "s". It returns the node that leads partition "s-1", followed by
// the other two nodes.
func (f *streamFixture) createSuperStream() (leader, second, third int) {
	if _, ok := f.ctl("add_super_stream", "s"); !ok {
		f.t.Fatal("add_super_stream failed")
	}
	<-time.After(5 * time.Second) // waits for the new groups to balance their leaders
	leader = f.leader("s-1")
	return leader, leader%3 + 1, (leader+1)%3 + 1
}

func TestActivationOrder(t *testing.T) {
	simulateStreams(t, 3, func(f *streamFixture) {
		must(f.connect(1).Call(&wire.Create{Stream: "s"}))
		f.publish(1, "s")
		a, b := f.consume("a", 2, "s", "", 0), f.consume("b", 1, "s", "", 0)
		f.consume("c", 3, "s", "", 0)
		f.expectEvents(shortWait, "a+ a0")
		f.checkEqual("groups", f.listRows("stream reference partition_index consumers", "list_stream_consumer_groups"), "s group -1 3")
		f.checkEqual("members", f.listRows("state", "list_stream_group_consumers", "stream=s", "reference=group"),
			"active (connected); waiting (connected); waiting (connected)")
		f.publish(1, "s")
		f.expectEvents(20*time.Second, "a1")
		must(0, a.Send(&wire.StoreOffset{Reference: "group", Stream: "s", Offset: 0}, &wire.Unsubscribe{}))
		f.expectEvents(shortWait, "b+ b1")
		b.socket.Close()
		f.expectEvents(shortWait, "c+ c1")
	})
}

func TestPartitionIndexSelectsConsumer(t *testing.T) {
	simulateStreams(t, 3, func(f *streamFixture) {
		leader, second, third := f.createSuperStream()
		f.publish(leader, "s-1")
		f.consume("a", second, "s-1", "s", 10*time.Second)
		f.expectEvents(shortWait, "a+ a0")
		b := f.consume("b", third, "s-1", "s", neverRespond)
		f.expectEvents(shortWait, "a-")
		f.publish(leader, "s-1")
		f.expectEvents(7*time.Second, "")
		f.expectEvents(time.Second, "b+ b1")
		f.consume("c", leader, "s-1", "s", 0)
		f.expectEvents(3*time.Second, "") // partition index 1 modulo 3 consumers still selects b
		f.checkEqual("a consumer without the super stream", responseCode(f.connect(1), subscribeRequest("s-1", "")), wire.PreconditionFailed)
		b.socket.Close()
		f.expectEvents(shortWait, "c+ c1")
	})
}

func TestUnresponsiveConsumerReplaced(t *testing.T) {
	simulateStreams(t, 1, func(f *streamFixture) {
		f.ctl("add_super_stream", "s")
		f.consume("a", 1, "s-1", "s", neverRespond)
		f.expectEvents(shortWait, "a+")
		f.consume("b", 1, "s-1", "s", 0)
		f.expectEvents(59*time.Second, "a-")
		f.expectEvents(2*time.Second, "b+")
	})
}

// The previous active consumer's node is slow to commit the stored offset, but the next active consumer must
// still read that offset.
func TestSuccessorReadsStoredOffset(t *testing.T) {
	simulateStreams(t, 3, func(f *streamFixture) {
		leader, second, third := f.createSuperStream()
		f.publish(leader, "s-1")
		f.consume("a", second, "s-1", "s", 0)
		f.expectEvents(shortWait, "a+ a0")
		f.publish(leader, "s-1")
		f.expectEvents(shortWait, "a1")
		go f.Inject(fault.Fault{Kind: fault.StallDisk, Node: second - 1, Lasts: 2 * time.Second})
		go f.Inject(fault.Fault{Kind: fault.StallDisk, Node: third - 1, Lasts: 2 * time.Second})
		<-time.After(time.Millisecond)
		f.consume("b", leader, "s-1", "s", 0)
		f.expectEvents(5*time.Second, "a- b+")
		f.publish(leader, "s-1")
		f.expectEvents(shortWait, "b2")
	})
}

func TestActiveConsumerSurvivesLeaderChange(t *testing.T) {
	for _, kind := range cases(fault.Kill, fault.Isolate, fault.Drain) {
		t.Run(string(kind), func(t *testing.T) {
			simulateStreams(t, 3, func(f *streamFixture) {
				leader, second, third := f.createSuperStream()
				f.consume("a", third, "s-1", "s", 0)
				f.expectEvents(shortWait, "a+")
				f.consume("b", second, "s-1", "s", 0)
				f.expectEvents(shortWait, "a- b+")
				go f.Inject(fault.Fault{Kind: kind, Node: leader - 1, Lasts: 15 * time.Second})
				f.expectEvents(12*time.Second, "")
				f.publish(second, "s-1")
				f.expectEvents(20*time.Second, "b0")
			})
		})
	}
}

func TestConsumerOnLostNodeReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		kind     fault.Kind
		onLeader bool
		wait     time.Duration
		want     string
	}{
		"killed leader":     {fault.Kill, true, 3 * time.Second, "b+"},
		"isolated follower": {fault.Isolate, false, 12 * time.Second, "a- b+"},
		"isolated leader":   {fault.Isolate, true, 12 * time.Second, "a- b+"},
	} {
		t.Run(name, func(t *testing.T) {
			if c.kind == fault.Isolate {
				skipIfShort(t, "simulates half a minute of three nodes")
			}
			simulateStreams(t, 3, func(f *streamFixture) {
				leader, lostNode, other := f.createSuperStream()
				if c.onLeader {
					lostNode = leader
				}
				f.consume("a", lostNode, "s-1", "", 0)
				f.consume("b", other, "s-1", "", 0)
				f.expectEvents(shortWait, "a+")
				go f.Inject(fault.Fault{Kind: c.kind, Node: lostNode - 1, Lasts: 15 * time.Second})
				f.expectEvents(c.wait, c.want)
				f.expectEvents(27*time.Second-c.wait, "") // the node's return changes nothing
				f.publish(other, "s-1")
				f.expectEvents(shortWait, "b0")
			})
		})
	}
}

// The new leader's metadata does not yet list the active consumer's node, and that node cannot report its
// consumers.
func TestNewLeaderWaitsForJoinedNode(t *testing.T) {
	simulateStreams(t, 3, func(f *streamFixture) {
		const joinedNode, duration = 4, 15 * time.Second
		leader, lagging, other := f.createSuperStream()
		f.consume("b", other, "s-1", "s", 0)
		f.expectEvents(shortWait, "b+")
		go f.Inject(fault.Fault{Kind: fault.LagMetadata, Node: lagging - 1, Amount: duration, Lasts: duration})
		go f.Inject(fault.Fault{Kind: fault.Grow})
		for f.Size() < joinedNode {
			<-time.After(shortWait)
		}
		f.consume("a", joinedNode, "s-1", "s", 0)
		f.expectEvents(shortWait, "b- a+")

		// Make the other node miss an entry, so that the node with lagging metadata wins the election.
		c := f.connect(leader)
		go f.Inject(fault.Fault{Kind: fault.Isolate, Node: other - 1, Lasts: 100 * time.Millisecond})
		<-time.After(time.Millisecond)
		must(0, c.Send(&wire.StoreOffset{Stream: "s-1", Reference: "unrelated"}))
		<-time.After(90 * time.Millisecond)
		go f.Inject(fault.Fault{Kind: fault.Kill, Node: leader - 1, Lasts: duration})
		go f.Inject(fault.Fault{Kind: fault.Isolate, Node: joinedNode - 1, Lasts: duration})
		f.expectEvents(12*time.Second, "a- b+")
		<-time.After(duration) // until the faults have ended
	})
}

// The new leader has seen the active consumer's node crash, but has missed its restart.
func TestNewLeaderWaitsForRestartedNode(t *testing.T) {
	skipIfShort(t, "simulates a minute of three nodes")
	simulateStreams(t, 3, func(f *streamFixture) {
		const isolationTime, duration = 16 * time.Second, 15 * time.Second // isolationTime outlasts an election and the wait after it
		leader, successor, restarted := f.createSuperStream()
		go f.Inject(fault.Fault{Kind: fault.Kill, Node: restarted - 1, Lasts: 2 * time.Second})
		<-time.After(time.Second)
		go f.Inject(fault.Fault{Kind: fault.Isolate, Node: successor - 1, Lasts: isolationTime})
		<-time.After(isolationTime - time.Second)
		f.consume("a", restarted, "s-1", "", 0)
		f.expectEvents(900*time.Millisecond, "a+")
		go f.Inject(fault.Fault{Kind: fault.Isolate, Node: restarted - 1, Lasts: duration})
		<-time.After(200 * time.Millisecond)
		go f.Inject(fault.Fault{Kind: fault.Drain, Node: leader - 1, Lasts: duration})
		f.consume("c", successor, "s-1", "", 0)
		f.expectEvents(12*time.Second, "a- c+")
		<-time.After(duration) // until the faults have ended
	})
}

// The operator removes a leader that is isolated but still running, while the active consumer on that node
// still has a lease.
func TestNewLeaderWaitsForRemovedNode(t *testing.T) {
	simulateStreams(t, 3, func(f *streamFixture) {
		lostNode, second, third := f.createSuperStream()
		f.consume("a", lostNode, "s-1", "", 0)
		f.expectEvents(shortWait, "a+")
		healed := make(chan struct{})
		go func() {
			f.Inject(fault.Fault{Kind: fault.Isolate, Node: lostNode - 1, Lasts: 12 * time.Second})
			close(healed)
		}()
		forget := must(json.Marshal(api.Request{Verb: "forget_cluster_node", Args: []string{f.Name(lostNode)}}))
		for status := 0; status != http.StatusOK; status, _ = f.request(second, "POST", api.ControlPath, string(forget)) {
			<-time.After(shortWait)
		}
		f.consume("b", third, "s-1", "", 0)
		f.expectEvents(9*time.Second, "a- b+")
		<-healed
	})
}
