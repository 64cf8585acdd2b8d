package queues

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/compacted"
	"warren/broker/compacted/retained"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

func mapName() compacted.Name { return compacted.Name{VHost: "/", Queue: "map"} }

// contentFor returns a message for the queue "q".
func contentFor(body string) mq.Content {
	return format.Encode("", "q", basic.Properties{}, []byte(body))
}

func mustWrite(t *testing.T, n *brokertest.Node, writes ...compacted.Write) []compacted.Outcome {
	t.Helper()
	outcomes, err := n.Compacted.WriteAll(t.Context(), mapName(), writes)
	if err != nil {
		t.Fatal(err)
	}
	return outcomes
}

func mustRetain(t *testing.T, n *brokertest.Node, topic, body string, expiresMs int64) {
	t.Helper()
	if err := n.Retained.Set(t.Context(), "/", topic, contentFor(body), expiresMs); err != nil {
		t.Fatal(err)
	}
}

// wantRetained compares the messages of a filter with a text such as "a=1 b=2".
func wantRetained(t *testing.T, n *brokertest.Node, filter, want string) {
	t.Helper()
	var got []string
	for m, err := range n.Retained.Match(t.Context(), "/", filter) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, m.Topic+"="+string(m.Content.Body()))
	}
	if got := strings.Join(got, " "); got != want {
		t.Errorf("%q retains %q, want %q", filter, got, want)
	}
}

func TestCompactedWritesApplyOnceInOrderDespiteFailures(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		home, outcomes := h.Nodes[2], make([]compacted.Outcome, 600)
		mustWrite(t, home, compacted.Write{Key: "k", Header: "-1"})
		brokertest.FailRandomProposals(h, 1)
		var pending sync.WaitGroup
		for i := range outcomes {
			switch i % 100 {
			case 20:
				h.DropResults(home, 1)
			case 60:
				brokertest.AdvanceTime(time.Millisecond)
				h.DropResults(home, 0)
				h.RestoreFromOwnSnapshot(1, h.Nodes[1-i/100%2])
				h.SetLeader(1, h.Nodes[1-i/100%2])
			}
			pending.Add(1)
			if err := home.Compacted.Submit(t.Context(), mapName(), &compacted.Write{Key: "k", Header: strconv.Itoa(i)}, func(o compacted.Outcome, err error) {
				if outcomes[i] = o; err != nil {
					t.Error(err)
				}
				pending.Done()
			}); err != nil {
				t.Fatal(err)
			}
		}
		pending.Wait()
		for i, o := range outcomes {
			if o.Status != compacted.Applied || o.Version != uint64(i+2) || o.Previous.Header != strconv.Itoa(i-1) {
				t.Fatalf("write %d has the outcome %+v", i, o)
			}
		}
	})
}

func TestCompactedQueueHandsOverOnceAcrossFailover(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		home, s := h.Nodes[2], h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.RejectPublishArgs(1)})
		s.PublishTo(t, "", "q", "own", -1)
		release := compacted.Write{Action: compacted.Delete, Key: "k", HandOver: true}
		outcomes := mustWrite(t, home, compacted.Write{Key: "k", Content: contentFor("will")}, release, release)
		if outcomes[1].HandedOver == 0 || outcomes[2].HandedOver != 0 {
			t.Fatalf("outcomes = %+v, want a handover by the first release only", outcomes)
		}
		arrived := make(chan error, 1)
		go func() { arrived <- home.Compacted.AwaitArrival(t.Context(), mapName(), outcomes[1].HandedOver) }()
		for _, n := range h.Nodes {
			brokertest.AdvanceTime(time.Second)
			h.SetLeader(home.View().CompactedQueue("/", "map").Group, n)
		}
		if got := s.GetUntilIdle(t, "q"); !slices.Equal(got, []string{"own", "will"}) {
			t.Errorf("q had %q", got)
		}
		if err := <-arrived; err != nil {
			t.Error(err)
		}
		h.WantEmptyAndEqual(t)
	})
}

func TestCompactedQueueHoldsLongKeysAndLargeValues(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	key, content := strings.Repeat("k", 65535), contentFor(strings.Repeat("v", 16<<20))
	mustWrite(t, h.Nodes[1], compacted.Write{Key: key, Content: content})
	if e, err := h.Nodes[1].Compacted.Get(t.Context(), mapName(), key); err != nil || !bytes.Equal(e.Content, content) {
		t.Errorf("got %d bytes, %v; want %d", len(e.Content), err, len(content))
	}
	if e, err := h.Nodes[1].Compacted.Get(t.Context(), mapName(), key[1:]); err != nil || e.Version != 0 {
		t.Errorf("a prefix of the key has version %d, %v", e.Version, err)
	}
	h.WantNoLoans(t)
}

func TestCompactedQueueIsScannedFromDisk(t *testing.T) {
	h := brokertest.NewPagingCluster(t, 2, 1, brokertest.TinyMemory)
	writes := make([]compacted.Write, 5000)
	for i := range writes {
		key := fmt.Sprintf("%04d", i*7919%len(writes))
		writes[i] = compacted.Write{Key: key, Content: contentFor(strings.Repeat(key, 200))}
	}
	mustWrite(t, h.Nodes[1], writes...)
	testwait.For(t, "bodies to be paged out", func() bool { return h.Nodes[0].Pager.Stats().ChunksOut > 0 })
	count := 0
	for e, err := range h.Nodes[1].Compacted.Scan(t.Context(), mapName(), compacted.Query{WithContent: true}) {
		if want := fmt.Sprintf("%04d", count); err != nil || e.Key != want || string(e.Content.Body()) != strings.Repeat(want, 200) {
			t.Fatalf("entry %d has the key %q or a wrong body; %v", count, e.Key, err)
		}
		count++
	}
	if count != len(writes) {
		t.Errorf("%d entries, want %d", count, len(writes))
	}
}

func TestOldEntriesDoNotPinReplacedMessages(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		home := h.Nodes[1]
		old := mustWrite(t, home, compacted.Write{Key: "old", Header: "h", Content: contentFor("old")})[0]
		busy := slices.Repeat([]compacted.Write{{Key: "busy", Content: contentFor(strings.Repeat("x", 16<<10))}}, 100)
		for range 20 {
			mustWrite(t, home, busy...)
			brokertest.AdvanceTime(time.Second)
			q := home.State(t, 1).Queue(home.View().CompactedQueue("/", "map").ID)
			if first, _ := q.Next(1); q.Last()-first > 400 { // 4 MiB and one round
				t.Fatalf("the queue spans the messages %d to %d", first, q.Last())
			}
		}
		if e, err := home.Compacted.Get(t.Context(), mapName(), "old"); err != nil || e.Version != old.Version || e.Header != "h" || string(e.Content.Body()) != "old" {
			t.Errorf("the old entry is %+v, %v", e, err)
		}
	})
}

func TestReadOfCompactedQueueNeedsLease(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		mustWrite(t, h.Nodes[1], compacted.Write{Key: "k"})
		h.Nodes[0].NoLease.Store(true)
		defer h.Nodes[0].NoLease.Store(false)
		if _, err := h.Nodes[1].Compacted.Get(brokertest.ShortContext(t), mapName(), "k"); err == nil {
			t.Error("a leader without a lease has answered")
		}
	})
}

func TestLaggingNodeDoesNotMissFirstWrite(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		lagging := h.Nodes[2]
		wantRetained(t, lagging, "#", "") // requests a View lease
		brokertest.AdvanceTime(time.Millisecond)
		defer h.Lag(mq.MetadataGroup, lagging)()
		go h.Nodes[0].Compacted.Write(t.Context(), mapName(), &compacted.Write{Key: "declares"})
		brokertest.AdvanceTime(time.Millisecond)
		mustWrite(t, h.Nodes[1], compacted.Write{Key: "k"})
		if e, err := lagging.Compacted.Get(brokertest.ShortContext(t), mapName(), "k"); err == nil && e.Version == 0 {
			t.Error("a committed key is absent")
		}
	})
}

func TestCompactedQueueIsNotCountedAndEndsWithItsVHost(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		n := h.Nodes[0]
		mustRetain(t, n, "a", "1", 0)
		mustRetain(t, n, "a", "2", 0)
		if queues, depth, size := n.Shard(1).Load(n.View()); queues+depth.Ready+size != 0 || n.Shard(1).Stats().Enqueued+n.Shard(1).Stats().Settled != 0 {
			t.Errorf("statistics count %d queues, %+v, %d bytes, %+v", queues, depth, size, n.Shard(1).Stats())
		}
		if _, err := n.Propose(t.Context(), meta.VHostDelete{Name: "/"}); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the queue's removal", func() bool { return len(h.Nodes[1].State(t, 1).Queues()) == 0 })
		if err := n.Retained.Set(t.Context(), "/", "a", contentFor("3"), 0); err == nil {
			t.Error("a deleted vhost retains a message")
		}
	})
}

func TestRetainedMessagesAreReplacedClearedAndDeleted(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		a, b := h.Nodes[1], h.Nodes[2]
		wantRetained(t, b, "#", "")
		if found, err := b.Retained.Delete(t.Context(), "/", "a"); found || err != nil || b.View().CompactedQueue("/", retained.QueueName) != nil {
			t.Errorf("Delete = %t, %v without messages, or it has created the queue", found, err)
		}
		for _, pair := range strings.Fields("a/1=old a/2=2 a/1=1 b=3 $SYS/x=4 c=5 c=") {
			topic, body, _ := strings.Cut(pair, "=")
			mustRetain(t, a, topic, body, 0)
		}
		wantRetained(t, b, "#", "a/1=1 a/2=2 b=3")
		if page, next, err := b.Retained.Page(t.Context(), "/", "", "", 2, false); len(page) != 2 || page[0].Content != nil || next != "a/2" || err != nil {
			t.Errorf("Page = %+v, %q, %v", page, next, err)
		}
		if n, err := b.Retained.DeleteMatching(t.Context(), "/", "a/+"); n != 2 || err != nil {
			t.Errorf("DeleteMatching = %d, %v", n, err)
		}
		if found, err := b.Retained.Delete(t.Context(), "/", "b"); !found || err != nil {
			t.Errorf("Delete = %t, %v", found, err)
		}
		wantRetained(t, a, "", "$SYS/x=4")
	})
}

func TestRetainedMessagesExpireAndFreeTheirQuota(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		n, body := h.Nodes[1], strings.Repeat("x", 600)
		n.Retained.SetMaxBytes(1000)
		mustRetain(t, n, "a", body, time.Now().Add(time.Second).UnixMilli())
		mustRetain(t, n, "a", body, time.Now().Add(time.Minute).UnixMilli()) // a replacement needs no space
		if err := n.Retained.Set(t.Context(), "/", "b", contentFor(body), 0); !errors.Is(err, retained.ErrFull) {
			t.Errorf("Set = %v above the limit", err)
		}
		brokertest.AdvanceTime(2 * time.Second)
		wantRetained(t, n, "#", "a="+body)
		brokertest.AdvanceTime(time.Minute)
		wantRetained(t, n, "#", "")
		h.Nodes[0].Sweep()
		brokertest.AdvanceTime(time.Second)
		mustRetain(t, n, "b", body, 0)
	})
}

func TestRepeatedWillKeepsNewerRetainedState(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		retainWill := func(n *brokertest.Node) {
			if err := n.Retained.SetOnce(t.Context(), "/", "state", contentFor("offline"), 0, "will"); err != nil {
				t.Fatal(err)
			}
		}
		retainWill(h.Nodes[0])
		wantRetained(t, h.Nodes[0], "#", "state=offline")
		for body, want := range map[string]string{"online": "state=online", "": ""} {
			mustRetain(t, h.Nodes[1], "state", body, 0)
			retainWill(h.Nodes[2])
			wantRetained(t, h.Nodes[0], "#", want)
		}
	})
}
