package broker

import (
	"context"
	"testing"

	"warren/internal/testwait"
	"warren/mq"
)

func TestLargeGetRetried(t *testing.T) {
	for name, injectFault := range map[string]func(h *testCluster, lead, home *testNode){
		"lane lost": func(h *testCluster, lead, home *testNode) { h.disconnect(lead, home); h.reconnect(lead, home) },
		"loan lost": func(_ *testCluster, lead, home *testNode) { lead.peers.Lent.ReleaseAll(home.id) },
		"leader changed": func(h *testCluster, lead, home *testNode) {
			h.setLeader(1, h.nodes[2])
			h.nodes[2].drainInbox()
			home.drainInbox()
			lead.peers.Lent.ReleaseAll(home.id)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h, leader, home := newLendingPair(t, 3)
				s := home.open(t)
				s.publishTo(t, "", "q", lentBody("m"), -1)
				unblock := home.holdFetches(t, leader)
				got := getAsync(t, s)
				testwait.For(t, "the loan", func() bool { return leader.loanCount() == 1 })
				home.drainInbox()
				injectFault(h, leader, home)
				unblock()
				d := <-got
				if n := bodyNames([]mq.Delivery{d}); n[0] != "m" || !d.Redelivered {
					t.Errorf("got %v, redelivered=%v; want m, redelivered", n, d.Redelivered)
				}
				s.settle(t, mq.Ack, d)
				testwait.For(t, "an empty queue", func() bool { return s.readyCount(t, "q") == 0 })
				h.wantNoLoans(t)
			})
		})
	}
}

func TestCancelledLargeGetRequeues(t *testing.T) {
	h, leader, home := newLendingPair(t, 2)
	s := home.open(t)
	s.publishTo(t, "", "q", lentBody("m"), -1)
	unblock := home.holdFetches(t, leader)
	ctx, cancel := context.WithCancel(t.Context())
	failed := make(chan error, 1)
	go func() { _, _, err := s.Get(ctx, "q", false); failed <- err }()
	testwait.For(t, "the loan", func() bool { return leader.loanCount() == 1 })
	cancel()
	if err := <-failed; err == nil {
		t.Fatal("the cancelled get succeeded")
	}
	testwait.For(t, "the message to be requeued", func() bool { return leader.Shard(1).Stat(home.View().Queue("/", "q").ID).Ready == 1 })
	h.wantNoLoans(t)
	unblock()
	if d := s.mustGet(t, "q"); !d.Redelivered {
		t.Error("redelivered = false, want true")
	}
}

func TestLargeReplyFetched(t *testing.T) {
	h := newLendingCluster(t, 2)
	in := newInbox()
	_, name := h.nodes[1].open(t).mustConsumeReplies(t, in)
	p := h.nodes[0].open(t)
	p.reply(t, name, lentBody("1"), true)
	p.reply(t, name, "2", true)
	p.reply(t, name, lentBody("3"), true)
	got := wantBodyNames(t, in, "1", "2", "3")
	bytes := 0
	for _, d := range got {
		bytes += len(d.Content)
	}
	if st := h.nodes[1].Home.Stats(); st.Replies != 3 || st.ReplyBytes != uint64(bytes) {
		t.Errorf("%d replies and %d bytes are counted, want 3 and %d", st.Replies, st.ReplyBytes, bytes)
	}
	h.wantNoLoans(t)
}

func TestLargeReplyDroppedWithLoan(t *testing.T) {
	h := newLendingCluster(t, 2)
	from, home := h.nodes[0], h.nodes[1]
	in := newInbox()
	_, name := home.open(t).mustConsumeReplies(t, in)
	unblock := home.holdFetches(t, from)
	from.open(t).reply(t, name, lentBody("1"), true)
	testwait.For(t, "the first reply", func() bool { return home.Home.Stats().Replies == 1 })
	home.open(t).reply(t, name, "2", true)
	from.peers.Lent.ReleaseAll(home.id)
	unblock()
	wantBodyNames(t, in, "2")
	if n := home.Stats().RepliesDropped; n != 1 {
		t.Errorf("%d replies dropped, want 1", n)
	}
	if n := home.Home.Stats().Replies; n != 1 {
		t.Errorf("Replies = %d, want 1", n)
	}
}

func TestLargeReplyNotFetchedAfterCancel(t *testing.T) {
	h := newLendingCluster(t, 2)
	from, home := h.nodes[0], h.nodes[1]
	for _, fetchInProgress := range []bool{true, false} {
		s, in := home.open(t), newInbox()
		id, name := s.mustConsumeReplies(t, in)
		unblock := home.holdFetches(t, from)
		p := from.open(t)
		if fetchInProgress {
			p.reply(t, name, lentBody("1"), true)
			testwait.For(t, "the loan", func() bool { return home.Home.Stats().Replies == 1 })
		}
		if err := s.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		if !fetchInProgress {
			p.reply(t, name, lentBody("1"), true)
		}
		h.wantNoLoans(t)
		unblock()
		if len(in.all()) > 0 {
			t.Error("got a reply after the cancel")
		}
	}
	testwait.For(t, "reply credit to be returned", func() bool {
		_, replies := from.pendingBytes(0, home.id)
		return replies < 256<<10 // a node acknowledges replies after this many bytes
	})
}
