package delivery

import (
	"context"
	"encoding/base64"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/budget"
	"warren/internal/costtest"
	"warren/internal/testwait"
	"warren/mq"
)

func mustConsumeReplies(t *testing.T, s *brokertest.Client, to mq.Sink) (mq.ConsumerID, string) {
	t.Helper()
	id, name, err := s.Replies(to)
	if err != nil {
		t.Fatal(err)
	}
	return id, name
}

const replyNamePrefix = "amq.rabbitmq.reply-to."

// corruptReplyName changes one byte of the address in a reply-to name.
func corruptReplyName(t *testing.T, name string, at int) string {
	t.Helper()
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(name, replyNamePrefix))
	if err != nil {
		t.Fatal(err)
	}
	b[at] ^= 0x40
	return replyNamePrefix + base64.RawURLEncoding.EncodeToString(b)
}

func TestRepliesReachTheRequesterFromEveryNode(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	in := brokertest.NewInbox()
	_, name := mustConsumeReplies(t, h.Nodes[1].Connect(t), in)
	for _, n := range h.Nodes {
		if o := n.Connect(t).Reply(t, name, string(n.ID), true); o != mq.Confirmed {
			t.Fatalf("outcome = %v on node %s, want Confirmed", o, n.ID)
		}
	}
	testwait.For(t, "replies", func() bool { return len(in.All()) == 3 })
	for _, d := range in.All() {
		if d.Redelivered || string(d.Content.RoutingKey()) != name || len(d.Content.Exchange()) > 0 {
			t.Errorf("reply = %+v, want a first delivery with the reply name as its routing key", d)
		}
	}
	if n := len(h.Groups[1].Entries); n > 0 {
		t.Errorf("%d log entries, want none", n)
	}
}

func TestDeclareReplyNameChecksRequester(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	req := h.Nodes[0].Connect(t)
	id, name := mustConsumeReplies(t, req, brokertest.NewInbox())
	for _, n := range h.Nodes {
		for _, passive := range []bool{true, false} {
			r, err := n.Connect(t).Change(t.Context(), mq.QueueDeclare{Name: name, Passive: passive})
			if want := (mq.Reply{Queue: name, Consumers: 1}); err != nil || r != want {
				t.Errorf("declare = %+v, %v on node %s, want the reply name with 1 consumer", r, err, n.ID)
			}
		}
	}
	if err := req.Cancel(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	for _, n := range h.Nodes {
		_, err := n.Connect(t).Change(t.Context(), mq.QueueDeclare{Name: name, Passive: true})
		brokertest.WantCode(t, err, mq.NotFound, "no queue '"+name+"' in vhost '/'")
	}
	r, err := req.Change(t.Context(), mq.QueueDeclare{Name: "amq.rabbitmq.reply-to"})
	if err != nil || r.Consumers != 1 {
		t.Errorf("declare = %+v, %v, want 1 consumer", r, err)
	}
}

func TestRepliesEndWithTheRequester(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	for what, end := range map[string]func(*brokertest.Client, mq.ConsumerID) error{
		"cancel": func(s *brokertest.Client, id mq.ConsumerID) error { return s.Cancel(t.Context(), id) },
		"close":  func(s *brokertest.Client, _ mq.ConsumerID) error { return s.Close() },
	} {
		req, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
		id, name := mustConsumeReplies(t, req, in)
		if err := end(req, id); err != nil {
			t.Fatal(err)
		}
		for _, n := range h.Nodes {
			if o := n.Connect(t).Reply(t, name, "late", true); o != mq.Confirmed { // confirmed because the requester's node is up
				t.Errorf("%s: outcome = %v, want Confirmed", what, o)
			}
		}
		h.Nodes[1].DrainInbox()
		h.Nodes[0].DrainInbox()
		if got := in.All(); len(got) > 0 {
			t.Errorf("%s: got %d replies, want none", what, len(got))
		}
	}
	if n := h.Nodes[0].Home.Stats().Requesters; n > 0 {
		t.Errorf("%d requesters remain, want none", n)
	}
}

func TestReplyRequiresExactNameAndVHost(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
	_, name := mustConsumeReplies(t, s, in)
	s.Reply(t, corruptReplyName(t, name, 12), "guessed", false) // offset of the key
	h.Administer(meta.VHostPut{Name: "other"})
	h.Administer(meta.PermissionSet{User: "guest", VHost: "other", Configure: ".*", Write: ".*", Read: ".*"})
	h.Nodes[0].ConnectAs(t, "guest", "other").Reply(t, name, "from another vhost", false)
	if got := in.All(); len(got) > 0 {
		t.Errorf("got %d replies, want none", len(got))
	}
	unknownNodeName := corruptReplyName(t, name, 3) // last byte of the node number
	for _, invalidName := range []string{replyNamePrefix + "x", name + "x", name[:len(name)-1], unknownNodeName, strings.Repeat("\n", 3) + name[:len(name)-3]} {
		p := &mq.Publish{Content: mq.NewContent("", invalidName, []byte{0, 0}, 0), ExpirationMs: -1}
		if o, err := s.Publish(t.Context(), p); err != nil || o != mq.Unroutable {
			t.Errorf("publish to %q = %v, %v, want Unroutable", invalidName, o, err)
		}
	}
}

func TestReplyNamesAreNotQueues(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	_, name := mustConsumeReplies(t, s, brokertest.NewInbox())
	ctx := t.Context()
	_, err := s.Change(ctx, mq.QueueBind{Queue: name, Exchange: "amq.direct"})
	brokertest.WantCode(t, err, mq.AccessRefused, "cannot bind or unbind to a volatile (direct reply-to) queue")
	_, err = s.Change(ctx, mq.QueueUnbind{Queue: name, Exchange: "amq.direct"})
	brokertest.WantCode(t, err, mq.AccessRefused, "cannot bind or unbind to a volatile (direct reply-to) queue")
	_, err = s.Change(ctx, mq.QueueBind{Queue: "amq.rabbitmq.reply-to", Exchange: "amq.direct"})
	brokertest.WantCode(t, err, mq.NotFound, "no queue 'amq.rabbitmq.reply-to' in vhost '/'")
	_, err = s.Consume(ctx, mq.ConsumeSpec{Queue: name, NoAck: true}, brokertest.NewInbox())
	brokertest.WantCode(t, err, mq.PreconditionFailed, "only creator channel may consume from queue '"+name+"' in vhost '/'")
	_, err = s.Consume(ctx, mq.ConsumeSpec{Queue: replyNamePrefix + "x", NoAck: true}, brokertest.NewInbox())
	brokertest.WantCode(t, err, mq.NotFound, "no queue")
	_, _, err = s.Get(ctx, name, true)
	brokertest.WantCode(t, err, mq.NotImplemented, "basic.get not supported by volatile queue")
	if r, err := s.Change(ctx, mq.QueuePurge{Name: name}); err != nil || r.Messages != 0 {
		t.Errorf("purge: got %+v, %v", r, err)
	}
	if r, err := s.Change(ctx, mq.QueueDelete{Name: name}); err != nil || r.Messages != 0 {
		t.Errorf("delete: got %+v, %v", r, err)
	}
	if _, err := s.Change(ctx, mq.QueueDeclare{Name: name}); err != nil {
		t.Errorf("declare after deleting the reply name = %v, want nil", err)
	}
}

func TestRepliesBeyondLinkCreditGoToTheConnection(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
	_, name := mustConsumeReplies(t, s, in)
	const replies = dispatch.LinkMessages + 10
	for range replies {
		s.Reply(t, name, "x", false)
	}
	if n := len(in.All()); n != replies {
		t.Errorf("sink has %d replies, want %d", n, replies)
	}
}

func TestRepliesToSlowNodeBlockPublisher(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		s, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
		requester := h.Nodes[1].Connect(t)
		id, name := mustConsumeReplies(t, requester, in)
		resume := h.Nodes[1].Pause()
		defer resume()
		big := strings.Repeat("x", 1<<20)
		for range 8 /* MiB, the in-flight limit */ {
			s.Reply(t, name, big, false)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := s.Publish(ctx, &mq.Publish{Content: append(mq.NewContent("", name, []byte{0, 0}, 1), 'y'), ExpirationMs: -1})
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("err = %v, want context.Canceled", err)
		}
		done := make(chan struct{})
		go func() { s.Reply(t, name, "last", false); close(done) }()
		resume()
		<-done
		testwait.For(t, "replies", func() bool {
			requester.Drained(id, len(in.All()), 0)
			return len(in.All()) > 0
		})
		h.Nodes[1].DrainInbox()
		h.Disconnect(h.Nodes[0], h.Nodes[1])
		if _, n := h.Nodes[0].PendingBytes(0, "node2"); n > 0 {
			t.Errorf("%d bytes pending on a lost connection", n)
		}
	})
}

func TestMalformedRepliesIgnored(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	in := brokertest.NewInbox()
	_, name := mustConsumeReplies(t, h.Nodes[1].Connect(t), in)
	frame := h.CaptureFrame(peer.FrameDirect, func() { h.Nodes[0].Connect(t).Reply(t, name, "x", false) })
	h.Nodes[1].DrainInbox()
	for n := range frame[:len(frame)-1] {
		h.Nodes[1].Frame("node1", frame[:n:n])
	}
	h.Nodes[1].Frame("node1", []byte{peer.FrameDirectTaken, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1})
	h.Nodes[1].Frame("node1", []byte{peer.FrameDirectTaken})
	if got := in.All(); len(got) != 1 {
		t.Fatalf("got %d replies, want 1", len(got))
	}
	h.Nodes[1].Frame("node1", frame)
	if got := in.All(); len(got) != 2 {
		t.Errorf("got %d replies, want 2", len(got))
	}
}

func TestReplyNamesInCC(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	one, two := brokertest.NewInbox(), brokertest.NewInbox()
	_, first := mustConsumeReplies(t, h.Nodes[0].Connect(t), one)
	_, second := mustConsumeReplies(t, h.Nodes[0].Connect(t), two)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	ccHeaders := brokertest.WithHeaders("CC", brokertest.KeyList(second, first, second, replyNamePrefix+"nobody"))
	if o := (brokertest.Message{Key: "nowhere", Properties: ccHeaders}).MustPublish(t, s, "a"); o != mq.Confirmed {
		t.Errorf("outcome = %v, want Confirmed", o)
	}
	if o := (brokertest.Message{Key: first, Properties: ccHeaders}).MustPublish(t, s, "b"); o != mq.Confirmed {
		t.Errorf("outcome = %v, want Confirmed", o)
	}
	if o := (brokertest.Message{Key: "q", Properties: ccHeaders}).MustPublish(t, s, "c"); o != mq.Pending { // the queue stores it too
		t.Errorf("outcome = %v, want Pending", o)
	}
	if o := (brokertest.Message{Exchange: "amq.direct", Key: first}).MustPublish(t, s, "d"); o != mq.Unroutable {
		t.Errorf("outcome = %v, want Unroutable", o)
	}
	testwait.For(t, "replies", func() bool { return len(one.All()) == 3 && len(two.All()) == 3 })
	if n := s.ReadyCount(t, "q"); n != 1 {
		t.Errorf("%d messages in the queue, want 1", n)
	}
}

func TestUnreadRepliesDoNotAffectOtherRequesters(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s, body := h.Nodes[0].Connect(t), make([]byte, 8<<20)
	for range 20 {
		_, name := mustConsumeReplies(t, s, discardingSink{})
		content := append(mq.NewContent("", name, []byte{0, 0}, len(body)), body...)
		for range 3 {
			if _, err := s.Publish(t.Context(), &mq.Publish{Content: content, ExpirationMs: -1}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if n := h.Nodes[0].Stats().RepliesDropped; n != 0 {
		t.Errorf("%d replies were dropped, want 0", n)
	}
}

// discardingSink discards its deliveries, like a connection that spools all its output to disk.
type discardingSink struct{}

func (discardingSink) Deliver(mq.Delivery) {}
func (discardingSink) Cancelled(error)     {}

// withStalledLender runs a test in which the node home has the smallest memory budget, and cannot fetch large
// bodies from the node lender.
func withStalledLender(t *testing.T, test func(t *testing.T, home, lender *brokertest.Node, unblock func())) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.BuildCluster(t, 2, 1, 0, func(_ int, o *broker.Options) { o.Budget = budget.New(0) })
		h.AwaitLeaders(t)
		test(t, h.Nodes[0], h.Nodes[1], holdFetches(t, h.Nodes[0], h.Nodes[1]))
	})
}

// startRequesterAwaitingFetch starts a requester whose first reply, "lent", has to be fetched from lender.
func startRequesterAwaitingFetch(t *testing.T, s *brokertest.Client, lender *brokertest.Node, to mq.Sink) (mq.ConsumerID, string) {
	t.Helper()
	id, name := mustConsumeReplies(t, s, to)
	lender.Connect(t).Reply(t, name, lentBody("lent"), false)
	synctest.Wait()
	return id, name
}

func TestReplyBacklogsBoundedPerNode(t *testing.T) {
	withStalledLender(t, func(t *testing.T, home, lender *brokertest.Node, _ func()) {
		s, body, before := home.Connect(t), strings.Repeat("x", 64<<10), costtest.LiveHeapBytes()
		const requesters = 3
		for range requesters {
			_, name := startRequesterAwaitingFetch(t, s, lender, discardingSink{})
			for range 500 {
				s.Reply(t, name, body, false)
			}
		}
		// The limit includes the bodies that are being fetched, which on both nodes together use about as
		// much memory as one more backlog.
		if heapGrowth, limit := costtest.LiveHeapBytes()-before, requesters*dispatch.LinkBytes+3*home.Parts().Peers.Flow.Account.Limit(); heapGrowth > limit {
			t.Errorf("heap grew by %d KiB, want at most %d", heapGrowth>>10, limit>>10)
		}
	})
}

func TestRepliesWithinCreditSurviveFullBacklog(t *testing.T) {
	withStalledLender(t, func(t *testing.T, home, lender *brokertest.Node, _ func()) {
		s := home.Connect(t)
		_, name := startRequesterAwaitingFetch(t, s, lender, discardingSink{})
		for range 20 {
			s.Reply(t, name, strings.Repeat("x", 200<<10), false)
		}
		if dropped := home.Stats().RepliesDropped; dropped != 0 {
			t.Errorf("%d replies dropped, want none", dropped)
		}
	})
}

func TestFullReplyBacklogDoesNotAffectOtherRequesters(t *testing.T) {
	for _, size := range []int{64 << 10, 8 << 20} {
		withStalledLender(t, func(t *testing.T, home, lender *brokertest.Node, unblock func()) {
			s, in := home.Connect(t), brokertest.NewInbox()
			_, stalledName := startRequesterAwaitingFetch(t, s, lender, discardingSink{})
			for range 16 << 20 / size {
				s.Reply(t, stalledName, strings.Repeat("x", size), false)
			}
			_, healthyName := startRequesterAwaitingFetch(t, s, lender, in)
			s.Reply(t, healthyName, "1", false)
			s.Reply(t, healthyName, mibBody("2"), false)
			unblock()
			brokertest.WantBodyNames(t, in, "lent", "1", "2")
		})
	}
}

func TestReplyBacklogSpaceReleased(t *testing.T) {
	withStalledLender(t, func(t *testing.T, home, lender *brokertest.Node, unblock func()) {
		s, body := home.Connect(t), strings.Repeat("x", 8<<20)
		for round := range 6 {
			id, name := startRequesterAwaitingFetch(t, s, lender, discardingSink{})
			dropped := home.Stats().RepliesDropped
			s.Reply(t, name, body, false)
			if home.Stats().RepliesDropped != dropped {
				t.Fatalf("reply dropped in round %d", round)
			}
			if round%2 == 0 {
				if err := s.Cancel(t.Context(), id); err != nil {
					t.Fatal(err)
				}
			}
			unblock()
			synctest.Wait()
			unblock = holdFetches(t, home, lender)
		}
	})
}
