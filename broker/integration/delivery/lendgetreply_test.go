package delivery

import (
	"context"
	"testing"

	"warren/broker/brokertest"
	"warren/internal/testwait"
	"warren/mq"
)

func TestLargeGetRetried(t *testing.T) {
	for name, injectFault := range map[string]func(h *brokertest.Cluster, lead, home *brokertest.Node){
		"lane lost": func(h *brokertest.Cluster, lead, home *brokertest.Node) {
			h.Disconnect(lead, home)
			h.Reconnect(lead, home)
		},
		"loan lost": func(_ *brokertest.Cluster, lead, home *brokertest.Node) { lead.Parts().Peers.Lent.ReleaseAll(home.ID) },
		"leader changed": func(h *brokertest.Cluster, lead, home *brokertest.Node) {
			h.SetLeader(1, h.Nodes[2])
			h.Nodes[2].DrainInbox()
			home.DrainInbox()
			lead.Parts().Peers.Lent.ReleaseAll(home.ID)
		},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h, leader, home := newLendingPair(t, 3)
				s := home.Connect(t)
				s.PublishTo(t, "", "q", lentBody("m"), -1)
				unblock := holdFetches(t, home, leader)
				got := getAsync(t, s)
				testwait.For(t, "the loan", func() bool { return leader.LoanCount() == 1 })
				home.DrainInbox()
				injectFault(h, leader, home)
				unblock()
				d := <-got
				if n := brokertest.BodyNames([]mq.Delivery{d}); n[0] != "m" || !d.Redelivered {
					t.Errorf("got %v, redelivered=%v; want m, redelivered", n, d.Redelivered)
				}
				s.MustSettle(t, mq.Ack, d)
				testwait.For(t, "an empty queue", func() bool { return s.ReadyCount(t, "q") == 0 })
				h.WantNoLoans(t)
			})
		})
	}
}

func TestCancelledLargeGetRequeues(t *testing.T) {
	h, leader, home := newLendingPair(t, 2)
	s := home.Connect(t)
	s.PublishTo(t, "", "q", lentBody("m"), -1)
	unblock := holdFetches(t, home, leader)
	ctx, cancel := context.WithCancel(t.Context())
	failed := make(chan error, 1)
	go func() { _, _, err := s.Get(ctx, "q", false); failed <- err }()
	testwait.For(t, "the loan", func() bool { return leader.LoanCount() == 1 })
	cancel()
	if err := <-failed; err == nil {
		t.Fatal("the cancelled get succeeded")
	}
	testwait.For(t, "the message to be requeued", func() bool { return leader.Shard(1).Stat(home.View().Queue("/", "q").ID).Ready == 1 })
	h.WantNoLoans(t)
	unblock()
	if d := s.MustGet(t, "q"); !d.Redelivered {
		t.Error("redelivered = false, want true")
	}
}

func TestLargeReplyFetched(t *testing.T) {
	h := newLendingCluster(t, 2)
	in := brokertest.NewInbox()
	_, name := mustConsumeReplies(t, h.Nodes[1].Connect(t), in)
	p := h.Nodes[0].Connect(t)
	p.Reply(t, name, lentBody("1"), true)
	p.Reply(t, name, "2", true)
	p.Reply(t, name, lentBody("3"), true)
	got := brokertest.WantBodyNames(t, in, "1", "2", "3")
	bytes := 0
	for _, d := range got {
		bytes += len(d.Content)
	}
	if st := h.Nodes[1].Home.Stats(); st.Replies != 3 || st.ReplyBytes != uint64(bytes) {
		t.Errorf("%d replies and %d bytes are counted, want 3 and %d", st.Replies, st.ReplyBytes, bytes)
	}
	h.WantNoLoans(t)
}

func TestLargeReplyDroppedWithLoan(t *testing.T) {
	h := newLendingCluster(t, 2)
	from, home := h.Nodes[0], h.Nodes[1]
	in := brokertest.NewInbox()
	_, name := mustConsumeReplies(t, home.Connect(t), in)
	unblock := holdFetches(t, home, from)
	from.Connect(t).Reply(t, name, lentBody("1"), true)
	testwait.For(t, "the first reply", func() bool { return home.Home.Stats().Replies == 1 })
	home.Connect(t).Reply(t, name, "2", true)
	from.Parts().Peers.Lent.ReleaseAll(home.ID)
	unblock()
	brokertest.WantBodyNames(t, in, "2")
	if n := home.Stats().RepliesDropped; n != 1 {
		t.Errorf("%d replies dropped, want 1", n)
	}
	if n := home.Home.Stats().Replies; n != 1 {
		t.Errorf("Replies = %d, want 1", n)
	}
}

func TestLargeReplyNotFetchedAfterCancel(t *testing.T) {
	h := newLendingCluster(t, 2)
	from, home := h.Nodes[0], h.Nodes[1]
	for _, fetchInProgress := range []bool{true, false} {
		s, in := home.Connect(t), brokertest.NewInbox()
		id, name := mustConsumeReplies(t, s, in)
		unblock := holdFetches(t, home, from)
		p := from.Connect(t)
		if fetchInProgress {
			p.Reply(t, name, lentBody("1"), true)
			testwait.For(t, "the loan", func() bool { return home.Home.Stats().Replies == 1 })
		}
		if err := s.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		if !fetchInProgress {
			p.Reply(t, name, lentBody("1"), true)
		}
		h.WantNoLoans(t)
		unblock()
		if len(in.All()) > 0 {
			t.Error("got a reply after the cancel")
		}
	}
	testwait.For(t, "reply credit to be returned", func() bool {
		_, replies := from.PendingBytes(0, home.ID)
		return replies < 256<<10 // a node acknowledges replies after this many bytes
	})
}
