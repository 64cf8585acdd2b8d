package delivery

import (
	"errors"
	"slices"
	"testing"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

func TestCCAndBCCRouting(t *testing.T) {
	for _, kind := range []string{"", "direct", "topic"} {
		t.Run(kind, func(t *testing.T) {
			h := brokertest.NewCluster(t, 2, 2)
			s := h.Nodes[1].Connect(t)
			if kind != "" {
				s.MustChange(t, mq.ExchangeDeclare{Name: kind, Type: kind})
			}
			for _, q := range []string{"to", "cc", "bcc", "none"} {
				s.MustChange(t, mq.QueueDeclare{Name: q, Durable: q == "cc"})
				if kind != "" {
					s.MustChange(t, mq.QueueBind{Queue: q, Exchange: kind, RoutingKey: q})
				}
			}
			p := brokertest.Message{Exchange: kind, Key: "to", Properties: brokertest.WithHeaders("CC", brokertest.KeyList("cc", "to", "nobody"), "BCC", brokertest.KeyList("bcc", "cc"))}
			for range 2 { // the second round uses the cached route
				p.MustPublish(t, s, "hello")
				for _, q := range []string{"to", "cc", "bcc"} {
					got, content := s.Drain(t, q)
					if !slices.Equal(got, []string{"hello"}) {
						t.Fatalf("queue %s has %q, want [hello]", q, got)
					}
					headers, err := format.Decode(content)
					if _, found := headers.Headers.Get("BCC"); err != nil || found {
						t.Errorf("the message in queue %s has a BCC header: %+v, %v", q, headers, err)
					}
					if _, found := headers.Headers.Get("CC"); !found || string(content.RoutingKey()) != "to" {
						t.Errorf("queue %s: want the CC header and the original routing key, got key %q", q, content.RoutingKey())
					}
				}
				if got, _ := s.Drain(t, "none"); got != nil {
					t.Errorf("the unrouted queue has %q, want nothing", got)
				}
				brokertest.Message{Exchange: kind, Key: "to"}.MustPublish(t, s, "alone")
				if got, _ := s.Drain(t, "to"); !slices.Equal(got, []string{"alone"}) {
					t.Errorf("the primary queue has %q, want [alone]", got)
				}
				if got, _ := s.Drain(t, "cc"); got != nil {
					t.Errorf("queue cc has %q after a message without a CC header, want nothing", got)
				}
			}
		})
	}
}

func TestCCDoesNotFanOutSingleQueueExchanges(t *testing.T) {
	for _, kind := range []string{"x-consistent-hash", "x-modulus-hash", "x-random"} {
		h := brokertest.NewCluster(t, 1, 1)
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.ExchangeDeclare{Name: "e", Type: kind})
		for _, q := range []string{"a", "b", "c"} {
			s.MustChange(t, mq.QueueDeclare{Name: q}, mq.QueueBind{Queue: q, Exchange: "e", RoutingKey: "1"})
		}
		brokertest.Message{Exchange: "e", Key: "k", Properties: brokertest.WithHeaders("CC", brokertest.KeyList("1", "2", "3", "4", "5"))}.MustPublish(t, s, "")
		total := 0
		for _, q := range []string{"a", "b", "c"} {
			got, _ := s.Drain(t, q)
			total += len(got)
		}
		if total != 1 {
			t.Errorf("%s: %d copies, want 1", kind, total)
		}
	}
}

// A returned message has the form in which it would have been stored.
func TestReturnedMessageOmitsBCC(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	properties := basic.Append(nil, brokertest.WithHeaders("BCC", brokertest.KeyList("nobody"), "a", "b"))
	p := &mq.Publish{Content: mq.NewContent("", "nowhere", properties, 0), Mandatory: true, ExpirationMs: -1}
	o, err := s.Publish(t.Context(), p)
	if err != nil || o != mq.Unroutable {
		t.Fatal(o, err)
	}
	if want := basic.Append(nil, brokertest.WithHeaders("a", "b")); string(p.Content.Properties()) != string(want) {
		t.Errorf("properties = %q, want them without BCC", p.Content.Properties())
	}
}

func TestDelayedMessageRoutedToCC(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDelayedExchange(t, h)
		s := h.Nodes[2].Connect(t)
		for _, q := range []string{"cc", "bcc"} {
			s.MustChange(t, mq.QueueDeclare{Name: q}, mq.QueueBind{Queue: q, Exchange: "later", RoutingKey: q})
		}
		s.PublishWithHeaders(t, "later", "k", "late", mq.Table{{Key: format.DelayHeader, Value: int32(50)}, {Key: "CC", Value: brokertest.KeyList("cc")}, {Key: "BCC", Value: brokertest.KeyList("bcc")}})
		for _, q := range []string{"q", "cc", "bcc"} {
			var last mq.Content
			testwait.For(t, "the message in "+q, func() bool { var got []string; got, last = s.Drain(t, q); return len(got) == 1 })
			p, err := format.Decode(last)
			if _, found := p.Headers.Get("BCC"); err != nil || found {
				t.Errorf("the message in queue %s has a BCC header: %+v, %v", q, p.Headers, err)
			}
		}
	})
}

func TestDeadLetterRoutedToCCAndBCCUnlessKeyReplaced(t *testing.T) {
	for _, replaced := range []bool{false, true} {
		h := brokertest.NewCluster(t, 2, 2)
		s := h.Nodes[0].Connect(t)
		args := mq.Table{{Key: "x-dead-letter-exchange", Value: "dlx"}}
		if replaced {
			args = append(args, mq.Field{Key: "x-dead-letter-routing-key", Value: "other"})
		}
		s.MustChange(t, mq.ExchangeDeclare{Name: "dlx", Type: "direct"}, mq.QueueDeclare{Name: "q", Durable: true, Args: args})
		for _, q := range []string{"cc", "bcc", "other"} {
			s.MustChange(t, mq.QueueDeclare{Name: q}, mq.QueueBind{Queue: q, Exchange: "dlx", RoutingKey: q})
		}
		s.MustChange(t, mq.QueueBind{Queue: "other", Exchange: "dlx", RoutingKey: "q"})
		brokertest.Message{Key: "q", Properties: brokertest.WithHeaders("CC", brokertest.KeyList("cc"), "BCC", brokertest.KeyList("bcc"))}.MustPublish(t, s, "")
		s.Drain(t, "cc") // the copy from the original publish
		s.Drain(t, "bcc")
		d, ok, err := s.Get(t.Context(), "q", false)
		if err != nil || !ok {
			t.Fatal(ok, err)
		}
		s.MustSettle(t, mq.Discard, d)
		var got []string
		testwait.For(t, "the dead letter", func() bool { got, _ = s.Drain(t, "other"); return len(got) == 1 })
		ccBodies, _ := s.Drain(t, "cc")
		bccBodies, _ := s.Drain(t, "bcc")
		if want := map[bool]int{false: 1, true: 0}[replaced]; len(ccBodies) != want || len(bccBodies) != want {
			t.Errorf("key replaced=%v: wrong number of dead letters: %d by CC, %d by BCC", replaced, len(ccBodies), len(bccBodies))
		}
	}
}

// The checks run in RabbitMQ's order: permission, exchange existence, internal exchange, expiration, CC,
// user-id.
func TestPublishCheckOrder(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	n := h.Nodes[0]
	if _, err := n.Propose(t.Context(),
		meta.UserPut{Name: "bob"}, meta.PermissionSet{User: "bob", VHost: "/", Configure: ".*", Write: "^may", Read: ".*"},
		meta.UserPut{Name: "carol", Tags: []string{"impersonator"}}, meta.PermissionSet{User: "carol", VHost: "/", Write: ".*"},
	); err != nil {
		t.Fatal(err)
	}
	open := func(user string) *brokertest.Client { return n.ConnectAs(t, user, "/") }
	bob, carol := open("bob"), open("carol")
	bob.MustChange(t, mq.ExchangeDeclare{Name: "may", Type: "fanout"}, mq.ExchangeDeclare{Name: "may-internal", Type: "fanout", Internal: true},
		mq.QueueDeclare{Name: "q", Exclusive: true})
	h.Nodes[0].Connect(t).MustChange(t, mq.ExchangeDeclare{Name: "closed", Type: "fanout"})
	expirationFault := mq.Errorf(mq.PreconditionFailed, "the fault")
	invalidProperties := brokertest.WithHeaders("CC", "no array")
	invalidProperties.Present |= basic.HasUserID
	invalidProperties.UserID = "alice"
	alice := basic.Properties{Present: basic.HasUserID, UserID: "alice"}
	for _, c := range []struct {
		s        *brokertest.Client
		exchange string
		p        basic.Properties
		fault    *mq.Error
		want     string // "" for none
	}{
		{bob, "closed", invalidProperties, expirationFault, "ACCESS_REFUSED - write access to exchange 'closed' in vhost '/' refused for user 'bob'"},
		{bob, "nope", invalidProperties, expirationFault, "ACCESS_REFUSED - write access to exchange 'nope' in vhost '/' refused for user 'bob'"},
		{bob, "", invalidProperties, expirationFault, "ACCESS_REFUSED - write access to exchange 'amq.default' in vhost '/' refused for user 'bob'"},
		{bob, "may-not-be-there", invalidProperties, expirationFault, "NOT_FOUND - no exchange 'may-not-be-there' in vhost '/'"},
		{bob, "may-internal", invalidProperties, expirationFault, "ACCESS_REFUSED - cannot publish to internal exchange 'may-internal' in vhost '/'"},
		{bob, "may", invalidProperties, expirationFault, "PRECONDITION_FAILED - the fault"},
		{bob, "may", invalidProperties, nil, `PRECONDITION_FAILED - invalid message: {unacceptable_type_in_header,"CC",longstr}`},
		{bob, "may", alice, nil, "PRECONDITION_FAILED - user_id property set to 'alice' but authenticated user was 'bob'"},
		{bob, "may", basic.Properties{Present: basic.HasUserID, UserID: "bob"}, nil, ""},
		{bob, "may", basic.Properties{Present: basic.HasUserID}, nil, "PRECONDITION_FAILED - user_id property set to '' but authenticated user was 'bob'"},
		{carol, "may", alice, nil, ""},
	} {
		m := &mq.Publish{Content: mq.NewContent(c.exchange, "k", basic.Append(nil, c.p), 0), ExpirationMs: -1, Fault: c.fault}
		for range 2 { // with and without a cached route
			_, err := c.s.Publish(t.Context(), m)
			for what, err := range map[string]error{"publish": err, "check": c.s.Check(t.Context(), m)} {
				var e *mq.Error
				switch {
				case c.want == "" && err != nil, c.want != "" && (!errors.As(err, &e) || e.Error() != c.want):
					t.Errorf("%s to %q: got %v, want %q", what, c.exchange, err, c.want)
				}
			}
			if _, err := (brokertest.Message{Exchange: "may"}).Publish(t, bob, ""); err != nil {
				t.Fatal(err)
			}
		}
	}
}
