package broker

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

	"warren/broker/compacted"
	"warren/broker/compacted/retained"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

func mapName() compacted.Name { return compacted.Name{VHost: "/", Queue: "map"} }

// contentFor returns a message for the queue "q".
func contentFor(body string) mq.Content {
	return format.Encode("", "q", format.Properties{}, []byte(body))
}

func (n *testNode) mustWrite(t *testing.T, writes ...compacted.Write) []compacted.Outcome {
	t.Helper()
	outcomes, err := n.Compacted.WriteAll(t.Context(), mapName(), writes)
	if err != nil {
		t.Fatal(err)
	}
	return outcomes
}

func (n *testNode) mustRetain(t *testing.T, topic, body string, expiresMs int64) {
	t.Helper()
	if err := n.Retained.Set(t.Context(), "/", topic, contentFor(body), expiresMs); err != nil {
		t.Fatal(err)
	}
}

// wantRetained compares the messages of a filter with a text such as "a=1 b=2".
func (n *testNode) wantRetained(t *testing.T, filter, want string) {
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
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		home, outcomes := h.nodes[2], make([]compacted.Outcome, 600)
		home.mustWrite(t, compacted.Write{Key: "k", Header: "-1"})
		failRandomProposals(h, 1)
		var pending sync.WaitGroup
		for i := range outcomes {
			switch i % 100 {
			case 20:
				h.dropResults(home, 1)
			case 60:
				advanceTime(time.Millisecond)
				h.dropResults(home, 0)
				h.restoreFromOwnSnapshot(1, h.nodes[1-i/100%2])
				h.setLeader(1, h.nodes[1-i/100%2])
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
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		home, s := h.nodes[2], h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: rejectPublishArgs(1)})
		s.publishTo(t, "", "q", "own", -1)
		release := compacted.Write{Action: compacted.Delete, Key: "k", HandOver: true}
		outcomes := home.mustWrite(t, compacted.Write{Key: "k", Content: contentFor("will")}, release, release)
		if outcomes[1].HandedOver == 0 || outcomes[2].HandedOver != 0 {
			t.Fatalf("outcomes = %+v, want a handover by the first release only", outcomes)
		}
		arrived := make(chan error, 1)
		go func() { arrived <- home.Compacted.AwaitArrival(t.Context(), mapName(), outcomes[1].HandedOver) }()
		for _, n := range h.nodes {
			advanceTime(time.Second)
			h.setLeader(home.View().CompactedQueue("/", "map").Group, n)
		}
		if got := s.getUntilIdle(t, "q"); !slices.Equal(got, []string{"own", "will"}) {
			t.Errorf("q had %q", got)
		}
		if err := <-arrived; err != nil {
			t.Error(err)
		}
		h.wantEmptyAndEqual(t)
	})
}

func TestCompactedQueueHoldsLongKeysAndLargeValues(t *testing.T) {
	h := newCluster(t, 2, 1).withNewestLevel(t)
	key, content := strings.Repeat("k", 65535), contentFor(strings.Repeat("v", 16<<20))
	h.nodes[1].mustWrite(t, compacted.Write{Key: key, Content: content})
	if e, err := h.nodes[1].Compacted.Get(t.Context(), mapName(), key); err != nil || !bytes.Equal(e.Content, content) {
		t.Errorf("got %d bytes, %v; want %d", len(e.Content), err, len(content))
	}
	if e, err := h.nodes[1].Compacted.Get(t.Context(), mapName(), key[1:]); err != nil || e.Version != 0 {
		t.Errorf("a prefix of the key has version %d, %v", e.Version, err)
	}
	h.wantNoLoans(t)
}

func TestCompactedQueueIsScannedFromDisk(t *testing.T) {
	h := newPagingCluster(t, 2, 1, tinyMemory).withNewestLevel(t)
	writes := make([]compacted.Write, 5000)
	for i := range writes {
		key := fmt.Sprintf("%04d", i*7919%len(writes))
		writes[i] = compacted.Write{Key: key, Content: contentFor(strings.Repeat(key, 200))}
	}
	h.nodes[1].mustWrite(t, writes...)
	testwait.For(t, "bodies to be paged out", func() bool { return h.nodes[0].pager.Stats().ChunksOut > 0 })
	count := 0
	for e, err := range h.nodes[1].Compacted.Scan(t.Context(), mapName(), compacted.Query{WithContent: true}) {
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
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		home := h.nodes[1]
		old := home.mustWrite(t, compacted.Write{Key: "old", Header: "h", Content: contentFor("old")})[0]
		busy := slices.Repeat([]compacted.Write{{Key: "busy", Content: contentFor(strings.Repeat("x", 16<<10))}}, 100)
		for range 20 {
			home.mustWrite(t, busy...)
			advanceTime(time.Second)
			q := home.state(t, 1).Queue(home.View().CompactedQueue("/", "map").ID)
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
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		h.nodes[1].mustWrite(t, compacted.Write{Key: "k"})
		h.nodes[0].noLease.Store(true)
		defer h.nodes[0].noLease.Store(false)
		if _, err := h.nodes[1].Compacted.Get(shortContext(t), mapName(), "k"); err == nil {
			t.Error("a leader without a lease has answered")
		}
	})
}

func TestLaggingNodeDoesNotMissFirstWrite(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		lagging := h.nodes[2]
		lagging.wantRetained(t, "#", "") // requests a View lease
		advanceTime(time.Millisecond)
		defer h.lag(mq.MetadataGroup, lagging)()
		go h.nodes[0].Compacted.Write(t.Context(), mapName(), &compacted.Write{Key: "declares"})
		advanceTime(time.Millisecond)
		h.nodes[1].mustWrite(t, compacted.Write{Key: "k"})
		if e, err := lagging.Compacted.Get(shortContext(t), mapName(), "k"); err == nil && e.Version == 0 {
			t.Error("a committed key is absent")
		}
	})
}

func TestCompactedQueueNeedsFeatureLevel(t *testing.T) {
	h := buildCluster(t, 1, 1, 0, func(_ int, o *Options) { o.Level = meta.LevelMQTT - 1 })
	_, err := h.nodes[0].Compacted.Write(t.Context(), mapName(), &compacted.Write{Key: "k"})
	wantCode(t, err, mq.NotImplemented, "feature level 20")
}

func TestCompactedQueueIsNotCountedAndEndsWithItsVHost(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		n := h.nodes[0]
		n.mustRetain(t, "a", "1", 0)
		n.mustRetain(t, "a", "2", 0)
		if queues, depth, size := n.Shard(1).Load(n.View()); queues+depth.Ready+size != 0 || n.Shard(1).Stats().Enqueued+n.Shard(1).Stats().Settled != 0 {
			t.Errorf("statistics count %d queues, %+v, %d bytes, %+v", queues, depth, size, n.Shard(1).Stats())
		}
		if _, err := n.Propose(t.Context(), meta.VHostDelete{Name: "/"}); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the queue's removal", func() bool { return len(h.nodes[1].state(t, 1).Queues()) == 0 })
		if err := n.Retained.Set(t.Context(), "/", "a", contentFor("3"), 0); err == nil {
			t.Error("a deleted vhost retains a message")
		}
	})
}

func TestRetainedMessagesAreReplacedClearedAndDeleted(t *testing.T) {
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		a, b := h.nodes[1], h.nodes[2]
		b.wantRetained(t, "#", "")
		if found, err := b.Retained.Delete(t.Context(), "/", "a"); found || err != nil || b.View().CompactedQueue("/", retained.QueueName) != nil {
			t.Errorf("Delete = %t, %v without messages, or it has created the queue", found, err)
		}
		for _, pair := range strings.Fields("a/1=old a/2=2 a/1=1 b=3 $SYS/x=4 c=5 c=") {
			topic, body, _ := strings.Cut(pair, "=")
			a.mustRetain(t, topic, body, 0)
		}
		b.wantRetained(t, "#", "a/1=1 a/2=2 b=3")
		if page, next, err := b.Retained.Page(t.Context(), "/", "", "", 2, false); len(page) != 2 || page[0].Content != nil || next != "a/2" || err != nil {
			t.Errorf("Page = %+v, %q, %v", page, next, err)
		}
		if n, err := b.Retained.DeleteMatching(t.Context(), "/", "a/+"); n != 2 || err != nil {
			t.Errorf("DeleteMatching = %d, %v", n, err)
		}
		if found, err := b.Retained.Delete(t.Context(), "/", "b"); !found || err != nil {
			t.Errorf("Delete = %t, %v", found, err)
		}
		a.wantRetained(t, "", "$SYS/x=4")
	})
}

func TestRetainedMessagesExpireAndFreeTheirQuota(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		n, body := h.nodes[1], strings.Repeat("x", 600)
		n.Retained.SetMaxBytes(1000)
		n.mustRetain(t, "a", body, time.Now().Add(time.Second).UnixMilli())
		n.mustRetain(t, "a", body, time.Now().Add(time.Minute).UnixMilli()) // a replacement needs no space
		if err := n.Retained.Set(t.Context(), "/", "b", contentFor(body), 0); !errors.Is(err, retained.ErrFull) {
			t.Errorf("Set = %v above the limit", err)
		}
		advanceTime(2 * time.Second)
		n.wantRetained(t, "#", "a="+body)
		advanceTime(time.Minute)
		n.wantRetained(t, "#", "")
		h.nodes[0].Sweep()
		advanceTime(time.Second)
		n.mustRetain(t, "b", body, 0)
	})
}

func TestRepeatedWillKeepsNewerRetainedState(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		retainWill := func(n *testNode) {
			if err := n.Retained.SetOnce(t.Context(), "/", "state", contentFor("offline"), 0, "will"); err != nil {
				t.Fatal(err)
			}
		}
		retainWill(h.nodes[0])
		h.nodes[0].wantRetained(t, "#", "state=offline")
		for body, want := range map[string]string{"online": "state=online", "": ""} {
			h.nodes[1].mustRetain(t, "state", body, 0)
			retainWill(h.nodes[2])
			h.nodes[0].wantRetained(t, "#", want)
		}
	})
}
