package broker

import (
	"context"
	"encoding/base64"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/budget"
	"warren/internal/costtest"
	"warren/internal/testwait"
	"warren/mq"
)

func (s *client) mustConsumeReplies(t *testing.T, to mq.Sink) (mq.ConsumerID, string) {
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

func (s *client) reply(t *testing.T, name, body string, mandatory bool) mq.Outcome {
	t.Helper()
	o, err := s.Publish(t.Context(), &mq.Publish{
		Content: append(mq.NewContent("", name, []byte{0, 0}, len(body)), body...), ExpirationMs: -1, Mandatory: mandatory,
	})
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func wantCode(t *testing.T, err error, code mq.Code, text string) {
	t.Helper()
	var e *mq.Error
	if !errors.As(err, &e) || e.Code != code || !strings.Contains(e.Text, text) {
		t.Errorf("got %v, want %d %s", err, code, text)
	}
}

func TestRepliesReachTheRequesterFromEveryNode(t *testing.T) {
	h := newCluster(t, 3, 1)
	in := newInbox()
	_, name := h.nodes[1].open(t).mustConsumeReplies(t, in)
	for _, n := range h.nodes {
		if o := n.open(t).reply(t, name, string(n.id), true); o != mq.Confirmed {
			t.Fatalf("outcome = %v on node %s, want Confirmed", o, n.id)
		}
	}
	testwait.For(t, "replies", func() bool { return len(in.all()) == 3 })
	for _, d := range in.all() {
		if d.Redelivered || string(d.Content.RoutingKey()) != name || len(d.Content.Exchange()) > 0 {
			t.Errorf("reply = %+v, want a first delivery with the reply name as its routing key", d)
		}
	}
	if n := len(h.groups[1].entries); n > 0 {
		t.Errorf("%d log entries, want none", n)
	}
}

func TestDeclareReplyNameChecksRequester(t *testing.T) {
	h := newCluster(t, 2, 1)
	req := h.nodes[0].open(t)
	id, name := req.mustConsumeReplies(t, newInbox())
	for _, n := range h.nodes {
		for _, passive := range []bool{true, false} {
			r, err := n.open(t).Change(t.Context(), mq.QueueDeclare{Name: name, Passive: passive})
			if want := (mq.Reply{Queue: name, Consumers: 1}); err != nil || r != want {
				t.Errorf("declare = %+v, %v on node %s, want the reply name with 1 consumer", r, err, n.id)
			}
		}
	}
	if err := req.Cancel(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	for _, n := range h.nodes {
		_, err := n.open(t).Change(t.Context(), mq.QueueDeclare{Name: name, Passive: true})
		wantCode(t, err, mq.NotFound, "no queue '"+name+"' in vhost '/'")
	}
	r, err := req.Change(t.Context(), mq.QueueDeclare{Name: "amq.rabbitmq.reply-to"})
	if err != nil || r.Consumers != 1 {
		t.Errorf("declare = %+v, %v, want 1 consumer", r, err)
	}
}

func TestRepliesEndWithTheRequester(t *testing.T) {
	h := newCluster(t, 2, 1)
	for what, end := range map[string]func(*client, mq.ConsumerID) error{
		"cancel": func(s *client, id mq.ConsumerID) error { return s.Cancel(t.Context(), id) },
		"close":  func(s *client, _ mq.ConsumerID) error { return s.Close() },
	} {
		req, in := h.nodes[0].open(t), newInbox()
		id, name := req.mustConsumeReplies(t, in)
		if err := end(req, id); err != nil {
			t.Fatal(err)
		}
		for _, n := range h.nodes {
			if o := n.open(t).reply(t, name, "late", true); o != mq.Confirmed { // confirmed because the requester's node is up
				t.Errorf("%s: outcome = %v, want Confirmed", what, o)
			}
		}
		h.nodes[1].drainInbox()
		h.nodes[0].drainInbox()
		if got := in.all(); len(got) > 0 {
			t.Errorf("%s: got %d replies, want none", what, len(got))
		}
	}
	if n := h.nodes[0].Home.Stats().Requesters; n > 0 {
		t.Errorf("%d requesters remain, want none", n)
	}
}

func TestReplyRequiresExactNameAndVHost(t *testing.T) {
	h := newCluster(t, 1, 1)
	s, in := h.nodes[0].open(t), newInbox()
	_, name := s.mustConsumeReplies(t, in)
	s.reply(t, corruptReplyName(t, name, 12), "guessed", false) // offset of the key
	h.administer(meta.VHostPut{Name: "other"})
	h.administer(meta.PermissionSet{User: "guest", VHost: "other", Configure: ".*", Write: ".*", Read: ".*"})
	h.nodes[0].openAs(t, "guest", "other").reply(t, name, "from another vhost", false)
	if got := in.all(); len(got) > 0 {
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
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	_, name := s.mustConsumeReplies(t, newInbox())
	ctx := t.Context()
	_, err := s.Change(ctx, mq.QueueBind{Queue: name, Exchange: "amq.direct"})
	wantCode(t, err, mq.AccessRefused, "cannot bind or unbind to a volatile (direct reply-to) queue")
	_, err = s.Change(ctx, mq.QueueUnbind{Queue: name, Exchange: "amq.direct"})
	wantCode(t, err, mq.AccessRefused, "cannot bind or unbind to a volatile (direct reply-to) queue")
	_, err = s.Change(ctx, mq.QueueBind{Queue: "amq.rabbitmq.reply-to", Exchange: "amq.direct"})
	wantCode(t, err, mq.NotFound, "no queue 'amq.rabbitmq.reply-to' in vhost '/'")
	_, err = s.Consume(ctx, mq.ConsumeSpec{Queue: name, NoAck: true}, newInbox())
	wantCode(t, err, mq.PreconditionFailed, "only creator channel may consume from queue '"+name+"' in vhost '/'")
	_, err = s.Consume(ctx, mq.ConsumeSpec{Queue: replyNamePrefix + "x", NoAck: true}, newInbox())
	wantCode(t, err, mq.NotFound, "no queue")
	_, _, err = s.Get(ctx, name, true)
	wantCode(t, err, mq.NotImplemented, "basic.get not supported by volatile queue")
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
	h := newCluster(t, 1, 1)
	s, in := h.nodes[0].open(t), newInbox()
	_, name := s.mustConsumeReplies(t, in)
	const replies = dispatch.LinkMessages + 10
	for range replies {
		s.reply(t, name, "x", false)
	}
	if n := len(in.all()); n != replies {
		t.Errorf("sink has %d replies, want %d", n, replies)
	}
}

func TestRepliesToSlowNodeBlockPublisher(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		s, in := h.nodes[0].open(t), newInbox()
		requester := h.nodes[1].open(t)
		id, name := requester.mustConsumeReplies(t, in)
		resume := h.nodes[1].pause()
		defer resume()
		big := strings.Repeat("x", 1<<20)
		for range 8 /* MiB, the in-flight limit */ {
			s.reply(t, name, big, false)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := s.Publish(ctx, &mq.Publish{Content: append(mq.NewContent("", name, []byte{0, 0}, 1), 'y'), ExpirationMs: -1})
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("err = %v, want context.Canceled", err)
		}
		done := make(chan struct{})
		go func() { s.reply(t, name, "last", false); close(done) }()
		resume()
		<-done
		testwait.For(t, "replies", func() bool {
			requester.Drained(id, len(in.all()), 0)
			return len(in.all()) > 0
		})
		h.nodes[1].drainInbox()
		h.disconnect(h.nodes[0], h.nodes[1])
		if _, n := h.nodes[0].pendingBytes(0, "node2"); n > 0 {
			t.Errorf("%d bytes pending on a lost connection", n)
		}
	})
}

func TestMalformedRepliesIgnored(t *testing.T) {
	h := newCluster(t, 2, 1)
	in := newInbox()
	_, name := h.nodes[1].open(t).mustConsumeReplies(t, in)
	frame := h.captureFrame(peer.FrameDirect, func() { h.nodes[0].open(t).reply(t, name, "x", false) })
	h.nodes[1].drainInbox()
	for n := range frame[:len(frame)-1] {
		h.nodes[1].Frame("node1", frame[:n:n])
	}
	h.nodes[1].Frame("node1", []byte{peer.FrameDirectTaken, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1})
	h.nodes[1].Frame("node1", []byte{peer.FrameDirectTaken})
	if got := in.all(); len(got) != 1 {
		t.Fatalf("got %d replies, want 1", len(got))
	}
	h.nodes[1].Frame("node1", frame)
	if got := in.all(); len(got) != 2 {
		t.Errorf("got %d replies, want 2", len(got))
	}
}

func TestReplyNamesInCC(t *testing.T) {
	h := newCluster(t, 2, 1)
	one, two := newInbox(), newInbox()
	_, first := h.nodes[0].open(t).mustConsumeReplies(t, one)
	_, second := h.nodes[0].open(t).mustConsumeReplies(t, two)
	s := h.nodes[1].open(t)
	s.mustDeclare(t, durableQueue)
	ccHeaders := withHeaders("CC", keyList(second, first, second, replyNamePrefix+"nobody"))
	if o := (testMessage{key: "nowhere", properties: ccHeaders}).mustPublish(t, s, "a"); o != mq.Confirmed {
		t.Errorf("outcome = %v, want Confirmed", o)
	}
	if o := (testMessage{key: first, properties: ccHeaders}).mustPublish(t, s, "b"); o != mq.Confirmed {
		t.Errorf("outcome = %v, want Confirmed", o)
	}
	if o := (testMessage{key: "q", properties: ccHeaders}).mustPublish(t, s, "c"); o != mq.Pending { // the queue stores it too
		t.Errorf("outcome = %v, want Pending", o)
	}
	if o := (testMessage{exchange: "amq.direct", key: first}).mustPublish(t, s, "d"); o != mq.Unroutable {
		t.Errorf("outcome = %v, want Unroutable", o)
	}
	testwait.For(t, "replies", func() bool { return len(one.all()) == 3 && len(two.all()) == 3 })
	if n := s.readyCount(t, "q"); n != 1 {
		t.Errorf("%d messages in the queue, want 1", n)
	}
}

func TestUnreadRepliesDoNotAffectOtherRequesters(t *testing.T) {
	h := newCluster(t, 1, 1)
	s, body := h.nodes[0].open(t), make([]byte, 8<<20)
	for range 20 {
		_, name := s.mustConsumeReplies(t, discardingSink{})
		content := append(mq.NewContent("", name, []byte{0, 0}, len(body)), body...)
		for range 3 {
			if _, err := s.Publish(t.Context(), &mq.Publish{Content: content, ExpirationMs: -1}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if n := h.nodes[0].Stats().RepliesDropped; n != 0 {
		t.Errorf("%d replies were dropped, want 0", n)
	}
}

// discardingSink discards its deliveries, like a connection that spools all its output to disk.
type discardingSink struct{}

func (discardingSink) Deliver(mq.Delivery) {}
func (discardingSink) Cancelled(error)     {}

// withStalledLender runs a test in which the node home has the smallest memory budget, and cannot fetch large
// bodies from the node lender.
func withStalledLender(t *testing.T, test func(t *testing.T, home, lender *testNode, unblock func())) {
	runSimulated(t, func(t *testing.T) {
		h := buildCluster(t, 2, 1, 0, func(_ int, o *Options) { o.Budget = budget.New(0) }).withNewestLevel(t)
		h.awaitLeaders(t)
		test(t, h.nodes[0], h.nodes[1], h.nodes[0].holdFetches(t, h.nodes[1]))
	})
}

// startRequesterAwaitingFetch starts a requester whose first reply, "lent", has to be fetched from lender.
func (s *client) startRequesterAwaitingFetch(t *testing.T, lender *testNode, to mq.Sink) (mq.ConsumerID, string) {
	t.Helper()
	id, name := s.mustConsumeReplies(t, to)
	lender.open(t).reply(t, name, lentBody("lent"), false)
	synctest.Wait()
	return id, name
}

func TestReplyBacklogsBoundedPerNode(t *testing.T) {
	withStalledLender(t, func(t *testing.T, home, lender *testNode, _ func()) {
		s, body, before := home.open(t), strings.Repeat("x", 64<<10), costtest.LiveHeapBytes()
		const requesters = 3
		for range requesters {
			_, name := s.startRequesterAwaitingFetch(t, lender, discardingSink{})
			for range 500 {
				s.reply(t, name, body, false)
			}
		}
		// The limit includes the bodies that are being fetched, which on both nodes together use about as
		// much memory as one more backlog.
		if heapGrowth, limit := costtest.LiveHeapBytes()-before, requesters*dispatch.LinkBytes+3*home.peers.Flow.Account.Limit(); heapGrowth > limit {
			t.Errorf("heap grew by %d KiB, want at most %d", heapGrowth>>10, limit>>10)
		}
	})
}

func TestRepliesWithinCreditSurviveFullBacklog(t *testing.T) {
	withStalledLender(t, func(t *testing.T, home, lender *testNode, _ func()) {
		s := home.open(t)
		_, name := s.startRequesterAwaitingFetch(t, lender, discardingSink{})
		for range 20 {
			s.reply(t, name, strings.Repeat("x", 200<<10), false)
		}
		if dropped := home.Stats().RepliesDropped; dropped != 0 {
			t.Errorf("%d replies dropped, want none", dropped)
		}
	})
}

func TestFullReplyBacklogDoesNotAffectOtherRequesters(t *testing.T) {
	for _, size := range []int{64 << 10, 8 << 20} {
		withStalledLender(t, func(t *testing.T, home, lender *testNode, unblock func()) {
			s, in := home.open(t), newInbox()
			_, stalledName := s.startRequesterAwaitingFetch(t, lender, discardingSink{})
			for range 16 << 20 / size {
				s.reply(t, stalledName, strings.Repeat("x", size), false)
			}
			_, healthyName := s.startRequesterAwaitingFetch(t, lender, in)
			s.reply(t, healthyName, "1", false)
			s.reply(t, healthyName, mibBody("2"), false)
			unblock()
			wantBodyNames(t, in, "lent", "1", "2")
		})
	}
}

func TestReplyBacklogSpaceReleased(t *testing.T) {
	withStalledLender(t, func(t *testing.T, home, lender *testNode, unblock func()) {
		s, body := home.open(t), strings.Repeat("x", 8<<20)
		for round := range 6 {
			id, name := s.startRequesterAwaitingFetch(t, lender, discardingSink{})
			dropped := home.Stats().RepliesDropped
			s.reply(t, name, body, false)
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
			unblock = home.holdFetches(t, lender)
		}
	})
}
