package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

func (n *testNode) corruptSegments(t *testing.T, g mq.GroupID) {
	t.Helper()
	dir := fmt.Sprintf("/groups/%d/segments/", g)
	names, err := n.disk.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		f, err := n.disk.Edit(dir + name)
		if err != nil {
			t.Fatal(err)
		}
		size, err := f.Size()
		if err != nil {
			t.Fatal(err)
		}
		for at := int64(100); at < size; at += 1000 {
			if _, err := f.WriteAt([]byte{0xee}, at); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestUnreadableDeadLetterBlocksOnlyItsQueue(t *testing.T) {
	h := newPagingCluster(t, 3, 2, tinyMemory)
	setUpDeadLettering(t, h)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true, Args: args("x-dead-letter-exchange", "dlx")})
	if got := h.nodes[0].View().Queue("/", "other").Group; got != 1 {
		t.Fatalf("the other queue is in group %d, want 1", got)
	}
	s.publishBacklog(t, "q", 2000)
	h.awaitPageOut(t, 1)
	h.nodes[0].corruptSegments(t, 1)
	h.administer(policyOf("^q$", "max-length", int64(10)))
	testwait.For(t, "the damage to be noticed", func() bool { return h.nodes[0].Shard(1).Damaged() != nil })
	s.publishTo(t, "", "other", "of the other queue", 1)
	testwait.For(t, "the other queue's dead letter", func() bool { return s.readyCount(t, "dead") == 1 })
	if d := s.mustGet(t, "dead"); string(d.Content.Body()) != "of the other queue" {
		t.Errorf("body = %q, want %q", d.Content.Body(), "of the other queue")
	}
}

func TestScatteredDelayedMessagesReadFromDisk(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newPagingCluster(t, 3, 2, tinyMemory)
		setUpDelayedExchange(t, h)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "free", Durable: true})
		const count = 500
		order := rand.New(rand.NewPCG(3, 4)).Perm(count)
		due := h.nodes[0].nowMs() + 1500
		for i := range count {
			delay := due + int64(order[i]) - h.nodes[0].nowMs()
			s.publishWithHeaders(t, "later", "k", fmt.Sprint(i), args(format.DelayHeader, max(1, delay)))
		}
		s.publishBacklog(t, "free", 2000)
		testwait.For(t, "all delayed messages", func() bool { return s.readyCount(t, "q") == count })
		seen := map[string]bool{}
		for _, b := range s.getAll(t, "q") {
			seen[b] = true
		}
		if len(seen) != count {
			t.Errorf("%d of %d messages arrived", len(seen), count)
		}
	})
}

func TestDeadLetterOrderAcrossFailover(t *testing.T) {
	for commits := 1; commits <= 4; commits++ { // fail over after the commit of the rejects, and after each stage of the handovers
		t.Run(fmt.Sprint(commits, " entries"), func(t *testing.T) {
			atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
				setUpDeadLettering(t, h)
				s := h.nodes[2].open(t)
				s.publishNumbers(t, "q", 5)
				_, all := s.consumeUnacked(t, "q", 5)
				advanceTime(time.Second)
				l := h.groups[1]
				l.mu.Lock()
				maxEntries := len(l.entries) + commits
				l.shouldFail = func() bool { return l.leader == h.nodes[0].id && len(l.entries) >= maxEntries }
				l.mu.Unlock()
				s.settle(t, mq.Discard, all[4], all[2], all[0])
				advanceTime(time.Second)
				h.setLeader(1, h.nodes[1])
				if got, want := s.getUntilIdle(t, "dead"), []string{"4", "2", "0"}; !slices.Equal(got, want) {
					t.Errorf("got %q, want %q", got, want)
				}
			})
		})
	}
}
