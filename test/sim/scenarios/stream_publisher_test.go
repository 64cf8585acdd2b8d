package scenarios

import (
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/frontend/stream/wire"
	"warren/mq"
	"warren/mq/chunk"
	"warren/test/harness/fault"
)

// A new publisher queries the last stored sequence and continues after it. It must lose no message when
// entries that the previous publisher left on an isolated node arrive later.
func TestLateEntriesAreFenced(t *testing.T) {
	skipIfShort(t, "simulates 90 s of three nodes")
	simulateStreams(t, 3, func(f *streamFixture) {
		_, second, third := f.createSuperStream()
		send := func(c *wire.Client, id uint64, text string) {
			must(0, c.Send(&wire.Publish{Entries: []mq.StreamEntry{{ID: id, Entry: chunk.AppendEntry(nil, []byte(text))}}}))
		}
		sendConfirmed := func(c *wire.Client, id uint64, text string) {
			send(c, id, text)
			f.checkEqual(text, must(c.Next()).Key(), wire.KeyPublishConfirm)
		}
		oldClient, socket := f.login(second, "guest")
		must(oldClient.Call(&wire.DeclarePublisher{Stream: "s-1", Reference: "p"}))
		sendConfirmed(oldClient, 1, "old1")
		go f.Inject(fault.Fault{Kind: fault.Isolate, Node: second - 1, Lasts: 60 * time.Second})
		<-time.After(time.Millisecond)
		for id := range uint64(3) {
			send(oldClient, 2+id, "stale")
		}
		socket.Close()
		<-time.After(30 * time.Second)
		c := f.connect(third)
		must(c.Call(&wire.DeclarePublisher{Stream: "s-1", Reference: "p"}))
		f.checkEqual("sequence", must(c.Call(&wire.QueryPublisherSequence{Stream: "s-1", Reference: "p"})).Number, 1)
		sendConfirmed(c, 2, "new2")
		<-time.After(60 * time.Second)
		sendConfirmed(c, 3, "new3")
		sendConfirmed(c, 4, "new4")
		sendConfirmed(c, 5, "new5")
		must(c.Call(&wire.Subscribe{Stream: "s-1", Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Credit: 100}))
		var got []string
		for len(got) == 0 || got[len(got)-1] != "new5" {
			for b := must(c.Next()).(*wire.Deliver).Entries(); len(b) > 0; {
				var e chunk.Entry
				e, b, _ = chunk.SplitEntry(b)
				got = append(got, string(e.Data()))
			}
		}
		f.checkEqual("messages", got, "[old1 new2 new3 new4 new5]")

		// A later declaration with the same reference closes the publisher.
		other := f.connect(second)
		must(c.Call(&wire.Unsubscribe{}))
		must(other.Call(&wire.DeclarePublisher{Stream: "s-1", Reference: "p"}))
		sendConfirmed(other, 8, strings.Repeat("large", 150_000))
		for _, text := range []string{"small", strings.Repeat("large", 150_000)} {
			send(c, 9, text)
			f.checkEqual("the response to a fenced publisher", must(c.Next()).Key(), wire.KeyMetadataUpdate)
			must(c.Call(&wire.DeclarePublisher{Stream: "s-1", Reference: "p"}))
			f.checkEqual("sequence", must(c.Call(&wire.QueryPublisherSequence{Stream: "s-1", Reference: "p"})).Number, 8)
			c, other = other, c
		}
		sendConfirmed(other, 9, "after a new declaration")
	})
}

// isolateWithPendingEntries isolates a node that holds uncommitted messages with the publishing IDs 2 to 4
// from the publisher named "p". The isolation lasts another 30 seconds. It returns a client that is connected
// to another node, and the stream's leader, which is the remaining one.
func (f *streamFixture) isolateWithPendingEntries() (_ *wire.Client, leader int) {
	leader, second, third := f.createSuperStream()
	oldClient, socket := f.login(second, "guest")
	must(oldClient.Call(&wire.DeclarePublisher{Stream: "s-1", Reference: "p"}))
	send := func(id uint64) {
		must(0, oldClient.Send(&wire.Publish{Entries: []mq.StreamEntry{{ID: id, Entry: chunk.AppendEntry(nil, []byte("old"))}}}))
	}
	send(1)
	f.checkEqual("the response to a publish", must(oldClient.Next()).Key(), wire.KeyPublishConfirm)
	go f.Inject(fault.Fault{Kind: fault.Isolate, Node: second - 1, Lasts: 60 * time.Second})
	<-time.After(time.Millisecond)
	for id := range uint64(3) {
		send(2 + id)
	}
	socket.Close()
	<-time.After(30 * time.Second)
	return f.connect(third), leader
}

func querySequence(c *wire.Client) uint64 {
	return must(c.Call(&wire.QueryPublisherSequence{Stream: "s-1", Reference: "p"})).Number
}

// The Go client queries the sequence first, and continues after it once the declaration has succeeded.
func TestDeclareFailsAfterStaleSequence(t *testing.T) {
	simulateStreams(t, 3, func(f *streamFixture) {
		c, leader := f.isolateWithPendingEntries()
		declare := &wire.DeclarePublisher{Stream: "s-1", Reference: "p"}
		<-time.After(29 * time.Second)
		f.checkEqual("the sequence during the isolation", querySequence(c), 1)
		for other := f.connect(leader); querySequence(other) < 4; {
			<-time.After(100 * time.Millisecond)
		}
		f.checkEqual("the first declaration", responseCode(c, declare), wire.StreamNotAvailable)
		f.checkEqual("the sequence", querySequence(c), 4)
		f.checkEqual("the second declaration", responseCode(c, declare), wire.OK)
	})
}

// A proxy or a retransmission can deliver the frames of a dead connection after the publisher has
// reconnected.
func TestLateFramesOnSameNodeAreFenced(t *testing.T) {
	simulateStreams(t, 1, func(f *streamFixture) {
		publish := func(id uint64) *wire.Publish {
			return &wire.Publish{Entries: []mq.StreamEntry{{ID: id, Entry: chunk.AppendEntry(nil, []byte("m"))}}}
		}
		oldClient, socket := f.login(1, "guest")
		must(oldClient.Call(&wire.Create{Stream: "s-1"}))
		must(oldClient.Call(&wire.DeclarePublisher{Stream: "s-1", Reference: "p"}))
		c := f.connect(1)
		must(c.Call(&wire.DeclarePublisher{Stream: "s-1", Reference: "p"}))
		next := querySequence(c) + 1
		must(0, oldClient.Send(publish(1), publish(2), publish(3)))
		socket.Close()
		<-time.After(time.Second)
		must(0, c.Send(publish(next)))
		f.checkEqual("the response to a publish", must(c.Next()).Key(), wire.KeyPublishConfirm)
		f.checkEqual("the last stored ID", querySequence(c), next)
	})
}

func TestFenceOutlastsOtherReferences(t *testing.T) {
	skipIfShort(t, "simulates 90 s of three nodes")
	simulateStreams(t, 3, func(f *streamFixture) {
		c, _ := f.isolateWithPendingEntries()
		must(c.Call(&wire.DeclarePublisher{Stream: "s-1", Reference: "p"}))
		for i := range 1100 {
			must(c.Call(&wire.DeclarePublisher{Publisher: 1, Stream: "s-1", Reference: strconv.Itoa(i)}))
			must(c.Call(&wire.DeletePublisher{Publisher: 1}))
		}
		<-time.After(60 * time.Second)
		f.checkEqual("the sequence", querySequence(c), 1)
	})
}

// Simultaneous declarations get the same epoch from the leader. If both stayed valid, the messages of
// one publisher would be confirmed and dropped as duplicates of the other's.
func TestSimultaneousDeclarationsLeaveOnePublisher(t *testing.T) {
	simulateStreams(t, 3, func(f *streamFixture) {
		_, second, _ := f.createSuperStream()
		clients := []*wire.Client{f.connect(second), f.connect(second)}
		var declarations sync.WaitGroup
		for _, c := range clients {
			declarations.Go(func() {
				f.checkEqual("a declaration", responseCode(c, &wire.DeclarePublisher{Stream: "s-1", Reference: "p"}), wire.OK)
			})
		}
		declarations.Wait()
		confirms := 0
		for _, c := range clients {
			must(0, c.Send(&wire.Publish{Entries: []mq.StreamEntry{{ID: 1, Entry: chunk.AppendEntry(nil, []byte("m"))}}}))
			if must(c.Next()).Key() == wire.KeyPublishConfirm {
				confirms++
			}
		}
		f.checkEqual("the confirms of ID 1", confirms, 1)
	})
}
