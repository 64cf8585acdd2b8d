package protocols

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/amqp/v10/address"
	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/mq"
	"warren/mq/amqp10/codec"
	"warren/node/nodetest"
)

// manage logs in with AMQP 1.0, and returns a session with management links.
func manage(r *nodetest.Node, login v10test.Login) v10test.Management {
	r.T.Helper()
	nc, err := r.DialTCP("tcp", r.AMQP)
	if err != nil {
		r.T.Fatal(err)
	}
	return v10test.Connect(r.T, nc, login).Begin(r.T, 0, math.MaxInt32).AttachManagement()
}

func withArguments(fields ...mq.Field) mq.Table {
	return mq.Table{{Key: "arguments", Value: mq.Table(fields)}}
}

func outcomeOfTransfer(s *v10test.Session, handle uint32, message []byte) wire.State {
	s.Transfer(wire.Transfer{Handle: handle}, message)
	return v10test.Expect[*wire.Disposition](s).State
}

func TestManagementLinkChangesTheTopology(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		r := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		m, quorum := manage(r, v10test.Login{}), withArguments(mq.Field{Key: "x-queue-type", Value: "quorum"})
		m.Call("GET", "/queues/a%2Fb", nil, "404")
		m.Call("PUT", "/queues/a%2Fb", quorum, "201")
		m.Call("PUT", "/queues/a%2Fb", quorum, "200")
		m.Call("PUT", "/queues/a%2Fb", mq.Table{{Key: "auto_delete", Value: true}}, "409")
		m.Call("PUT", "/queues/a%2Fb", withArguments(mq.Field{Key: "x-queue-type", Value: "classic"}), "409")
		m.Call("PUT", "/queues/new", append(withArguments(mq.Field{Key: "x-queue-type", Value: "stream"}), mq.Field{Key: "exclusive", Value: true}), "400")
		m.Call("PUT", "/queues/amq.q", nil, "403")
		m.Call("PUT", "/exchanges/x", mq.Table{{Key: "type", Value: "unknown"}}, "400")
		m.Call("PUT", "/exchanges/x", nil, "204")
		m.Call("PUT", "/exchanges/x", mq.Table{{Key: "type", Value: "topic"}}, "409")

		binding := mq.Table{{Key: "source", Value: "x"}, {Key: "destination_queue", Value: "a/b"}, {Key: "binding_key", Value: "k 1"}}
		m.Call("POST", "/bindings", binding, "204")
		m.Call("POST", "/bindings", append(binding, withArguments(mq.Field{Key: "n", Value: int32(1)})...), "204")
		link := m.AttachSender("/exchanges/x/k%201")
		if state := outcomeOfTransfer(m.Session, link, v10test.Data(nil)); state.Kind != wire.Accepted {
			t.Fatalf("outcome %+v", state)
		}
		q := m.Call("GET", "/queues/a%2Fb", nil, "200")
		replicas, leader := slices.Collect(q.Lookup("replicas").Items()), string(q.Lookup("leader").Data)
		if !q.Lookup("type").EqualsText("quorum") || q.Lookup("message_count").Uint64() != 1 || len(replicas) != 1 || !replicas[0].EqualsText(leader) {
			t.Errorf("the queue is %q", q.Data)
		}

		list := func() []codec.Value {
			return slices.Collect(m.Call("GET", "/bindings?src=x&dstq=a%2Fb&key=k+1", nil, "200").Items())
		}
		for want := 2; want > 0; want-- {
			bindings := list()
			if len(bindings) != want {
				t.Fatalf("%d bindings, want %d", len(bindings), want)
			}
			m.Call("DELETE", string(bindings[want-1].Lookup("location").Data), nil, "204")
		}
		if state := outcomeOfTransfer(m.Session, link, v10test.Data(nil)); state.Kind != wire.Released {
			t.Errorf("outcome without a binding: %+v", state)
		}
		if n := m.Call("DELETE", "/queues/a%2Fb/messages", nil, "200").Lookup("message_count").Uint64(); n != 1 {
			t.Errorf("purged %d messages", n)
		}
		m.Call("DELETE", "/queues/a%2Fb", nil, "200")
		m.Call("DELETE", "/exchanges/x", nil, "204")
		m.Call("POST", "/bindings", binding, "400")

		r.API("guest").Do(t, "PUT", "/api/vhost-limits/%2F/max-queues", map[string]int{"value": 0})
		m.Call("PUT", "/queues/q", nil, "403")
	})
}

func TestAMQP10PublisherLearnsWhyItsMessageFailed(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		m := manage(nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady(), v10test.Login{})
		m.Call("PUT", "/queues/full", withArguments(mq.Field{Key: "x-max-length", Value: int64(0)}, mq.Field{Key: "x-overflow", Value: "reject-publish"}), "201")
		m.Call("POST", "/bindings", mq.Table{{Key: "source", Value: "amq.fanout"}, {Key: "destination_queue", Value: "full"}}, "204")
		link := m.AttachSender("/exchanges/amq.fanout")
		e := outcomeOfTransfer(m.Session, link, v10test.Data(nil)).Error
		if e == nil || !e.Info.Lookup("queue").EqualsText("full") || !e.Info.Lookup("reason").EqualsText("maxlen") {
			t.Errorf("the rejection is %+v", e)
		}
		m.Transfer(wire.Transfer{Handle: link}, append(v10test.Addressing{UserID: "another"}.Section(), v10test.Data(nil)...))
		if e := v10test.Expect[*wire.Detach](m.Session).Error; e.Condition != wire.UnauthorizedAccess {
			t.Errorf("another user's id: %v", e)
		}
	})
}

func TestAMQP10NeedsPermissions(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		r := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		admin := r.API("guest")
		admin.Do(t, "PUT", "/api/users/app", map[string]string{"password": "app", "tags": ""})
		admin.Do(t, "PUT", "/api/permissions/%2F/app", map[string]string{"configure": "^$", "write": "amq.topic", "read": "^$"})
		admin.Do(t, "PUT", "/api/topic-permissions/%2F/app", map[string]string{"exchange": "amq.topic", "write": "^mine", "read": "^$"})
		request := func(method, path string) func(v10test.Management) {
			return func(m v10test.Management) { m.Grant(m.Responses, 1); m.Post(method, path, nil) }
		}
		relay := func(to string) func(v10test.Management) {
			return func(m v10test.Management) {
				m.Transfer(wire.Transfer{Handle: m.AttachSender("")}, append(v10test.Addressing{To: to}.Section(), v10test.Data(nil)...))
			}
		}
		for what, try := range map[string]func(v10test.Management){
			"declare": request("PUT", "/queues/q"), "inspect": request("GET", "/queues/q"), "list": request("GET", "/bindings?src=x&dstq=q&key="),
			"queue": relay("/queues/q"), "topic": relay("/exchanges/amq.topic/theirs"),
			"attach": func(m v10test.Management) {
				m.Send(&wire.Attach{Name: "l", Handle: 9, Target: &wire.Target{Terminus: wire.Terminus{Address: "/exchanges/amq.direct"}}}, nil)
			},
		} {
			m := manage(r, v10test.Login{User: "app", Password: "app"})
			try(m)
			if e := v10test.Expect[*wire.End](m.Session).Error; e.Condition != wire.UnauthorizedAccess {
				t.Errorf("%s: the session ends with %v", what, e)
			}
		}
	})
}

func TestAMQP10TokenRenewalAppliesToAttachedPublishers(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		r, p := nodetest.StartWithTokens(t)
		token := func(scope string) string {
			return p.Token(map[string]any{"sub": "app", "exp": time.Now().Add(time.Hour).Unix(), "scope": scope})
		}
		m := manage(r, v10test.Login{User: "app", Password: token("rabbitmq.write:*/*")})
		kept, revoked := m.AttachSender("/exchanges/amq.fanout"), m.AttachSender("/exchanges/amq.direct")
		m.Grant(m.Responses, 2)
		m.Post("PUT", "/auth/tokens", []byte(token("rabbitmq.write:*/amq.fanout")))
		for responded, detached := false, false; !responded || !detached; {
			switch f := m.Next().Body.(type) {
			case *wire.Transfer:
				responded = true
			case *wire.Detach:
				if detached = true; f.Handle != revoked || f.Error.Condition != wire.UnauthorizedAccess {
					t.Fatalf("link %d is detached with %v", f.Handle, f.Error)
				}
			}
		}
		if state := outcomeOfTransfer(m.Session, kept, v10test.Data(nil)); state.Kind != wire.Released {
			t.Errorf("the permitted link got %+v", state)
		}
		m.Post("PUT", "/auth/tokens", []byte("not a token"))
		if e := v10test.Expect[*wire.Close](m.Session).Error; e.Condition != wire.UnauthorizedAccess {
			t.Errorf("a bad token closes the connection with %v", e)
		}
	})
}

func startThreeLedByTheFirst(t *testing.T) []*nodetest.Node {
	_, nodes := nodetest.StartOnOwnHosts(t, 3)
	for group := range mq.GroupID(4) {
		nodes[0].TakeLeadership(group, nodes[1:]...)
	}
	return nodes
}

func TestAMQP10PublisherOutlivesTheLeader(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes := startThreeLedByTheFirst(t)
		m := manage(nodes[1], v10test.Login{})
		m.Call("PUT", "/queues/q", nil, "201")
		link := m.AttachSender("/queues/q")
		const count = 200
		for i := range count {
			if m.Transfer(wire.Transfer{Handle: link}, v10test.Data(fmt.Append(nil, i))); i == count/2 {
				nodes[0].Kill()
			}
		}
		for next := uint32(1); next <= count; { // the management request was delivery 0
			d := v10test.Expect[*wire.Disposition](m.Session)
			if d.First != next || d.State.Kind != wire.Accepted {
				t.Fatalf("got %+v, want %d to be accepted", d, next)
			}
			next = d.Last + 1
		}
		ch := nodes[2].Channel()
		for i := range count {
			if got := nodetest.GetBody(t, ch, "q"); got != fmt.Sprint(i) {
				t.Fatalf("message %d is %q", i, got)
			}
		}
	})
}

func TestAMQP10AcceptsNothingWithoutAMajority(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes := startThreeLedByTheFirst(t)
		m := manage(nodes[0], v10test.Login{})
		m.Call("PUT", "/queues/q", nil, "201")
		link := m.AttachSender("/queues/q")
		nodes[1].Kill()
		nodes[2].Kill()
		for range 2 { // the second message finds the metadata unavailable too
			if e := outcomeOfTransfer(m.Session, link, v10test.Data(nil)).Error; e == nil || !e.Info.Lookup("reason").EqualsText("unavailable") {
				t.Fatalf("the rejection is %+v", e)
			}
		}
	})
}

func TestAlarmOfALeaderStopsOnlyTheAMQP10LinksToItsQueues(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes := startThreeLedByTheFirst(t)
		m := manage(nodes[1], v10test.Login{})
		m.Call("PUT", "/queues/remote", nil, "201")
		m.Call("PUT", "/queues/local", mq.Table{{Key: "exclusive", Value: true}}, "201")
		remote, local := m.AttachSender("/queues/remote"), m.AttachSender("/queues/local")
		nodes[0].Broker.SetAlarm(mq.Alarm{Disk: true, Text: "low on disk"})
		nodetest.Await(t, "the alarm", func() bool { return nodes[1].Broker.Alarm(mq.NodeID(nodes[0].Cluster.ID())).Raised() })
		blocked := m.Transfer(wire.Transfer{Handle: remote}, v10test.Data(nil))
		passing := m.Transfer(wire.Transfer{Handle: local}, v10test.Data(nil))
		for _, want := range []uint32{passing, blocked} {
			if d := v10test.Expect[*wire.Disposition](m.Session); d.First != want || d.Last != want || d.State.Kind != wire.Accepted {
				t.Fatalf("got %+v, want %d to be accepted", d, want)
			}
			nodes[0].Broker.SetAlarm(mq.Alarm{})
		}
	})
}

func TestAMQP10PublisherAnswersADirectReplyRequest(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		r := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		m, ch := manage(r, v10test.Login{}), r.Channel()
		nodetest.Declare(t, ch, "requests")
		replies, err := ch.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
		if err == nil {
			err = ch.Publish("", "requests", false, false, amqp091.Publishing{ReplyTo: "amq.rabbitmq.reply-to"})
		}
		if err != nil {
			t.Fatal(err)
		}
		var request amqp091.Delivery
		nodetest.Await(t, "the request", func() (ok bool) { request, ok, _ = ch.Get("requests", true); return ok })
		replyTo := address.OfQueue(request.ReplyTo)
		m.Call("GET", replyTo, nil, "200")
		for _, link := range []uint32{m.AttachSender(replyTo), m.AttachSender("")} {
			state := outcomeOfTransfer(m.Session, link, append(v10test.Addressing{To: replyTo}.Section(), v10test.Data([]byte("reply"))...))
			if state.Kind != wire.Accepted || string((<-replies).Body) != "reply" {
				t.Errorf("link %d: outcome %+v", link, state)
			}
		}
	})
}
