package queues

import (
	"sync"
	"testing"
	"testing/synctest"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

func TestTopicPermissions(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	h.Administer(meta.UserAdd{Name: "b.b"})
	h.Administer(meta.PermissionSet{User: "b.b", VHost: "/", Configure: ".*", Write: ".*", Read: ".*"})
	s := h.Nodes[1].ConnectAs(t, "b.b", "/")
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	publish := func(exchange, key string) error {
		_, err := s.Publish(t.Context(), &mq.Publish{Content: mq.NewContent(exchange, key, []byte{0, 0}, 0), ExpirationMs: -1})
		return err
	}
	do := func(op mq.Op) error {
		_, err := s.Change(t.Context(), op)
		return err
	}
	if err := publish("amq.topic", "w.1"); err != nil {
		t.Errorf("without a topic permission: %v", err)
	}
	h.Administer(meta.TopicPermissionSet{User: "b.b", VHost: "/", Exchange: "amq.topic", Write: `^{username}\.`, Read: "^r"})
	if err := publish("amq.topic", "b.b.1"); err != nil {
		t.Error(err)
	}
	if err := publish("amq.direct", "w.1"); err != nil {
		t.Errorf("to a direct exchange: %v", err)
	}
	const refused = " access to topic 'w.1' in exchange 'amq.topic' in vhost '/' refused for user 'b.b'"
	brokertest.WantErrorText(t, publish("amq.topic", "w.1"), "ACCESS_REFUSED - write"+refused)
	if publish("amq.topic", "bxb.1") == nil {
		t.Error("a dot in the user name matched any character")
	}
	if err := do(mq.QueueBind{Queue: "q", Exchange: "amq.topic", RoutingKey: "r.1"}); err != nil {
		t.Error(err)
	}
	brokertest.WantErrorText(t, do(mq.QueueBind{Queue: "q", Exchange: "amq.topic", RoutingKey: "w.1"}), "ACCESS_REFUSED - read"+refused)
	brokertest.WantErrorText(t, do(mq.QueueUnbind{Queue: "q", Exchange: "amq.topic", RoutingKey: "w.1"}), "ACCESS_REFUSED - read"+refused)
	brokertest.WantErrorText(t, do(mq.ExchangeBind{Destination: "amq.fanout", Source: "amq.topic", RoutingKey: "w.1"}), "ACCESS_REFUSED - read"+refused)
	h.Administer(meta.TopicPermissionClear{User: "b.b", VHost: "/", All: true})
	if err := publish("amq.topic", "w.1"); err != nil {
		t.Errorf("after the topic permission was cleared: %v", err)
	}
}

// closeRecorder records why a connection was closed.
type closeRecorder struct {
	mu      sync.Mutex
	reasons []string
}

func (f *closeRecorder) record(err *mq.Error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reasons = append(f.reasons, err.Error())
}

func (f *closeRecorder) closedWith(want string) func() bool {
	return func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return len(f.reasons) == 1 && f.reasons[0] == want
	}
}

func TestConnectionsClosedWithUserOrVHost(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	h.Administer(meta.VHostPut{Name: "v"})
	h.Administer(meta.UserAdd{Name: "bob"})
	h.Administer(meta.PermissionSet{User: "bob", VHost: "v", Configure: ".*"})
	h.Administer(meta.PermissionSet{User: "bob", VHost: "/"})
	h.Administer(meta.PermissionSet{User: "guest", VHost: "v"})
	open := func(n int, user, vhost string) *closeRecorder {
		f := &closeRecorder{}
		s, err := h.Nodes[n].Open(t.Context(), mq.User{Name: user}, vhost, f.record)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		return f
	}
	guestInV, bobInV, guestInRoot, bobInRoot := open(0, "guest", "v"), open(1, "bob", "v"), open(2, "guest", "/"), open(2, "bob", "/")
	h.Administer(meta.PermissionClear{User: "bob", VHost: "v"}) // denies later requests, but closes no connection
	h.Administer(meta.VHostDelete{Name: "v"})
	h.Administer(meta.UserDelete{Name: "bob"})
	testwait.For(t, "guest in v to be closed", guestInV.closedWith("CONNECTION_FORCED - vhost 'v' is down"))
	testwait.For(t, "bob in v to be closed once", bobInV.closedWith("CONNECTION_FORCED - vhost 'v' is down"))
	testwait.For(t, "bob to be closed", bobInRoot.closedWith("CONNECTION_FORCED - user 'bob' is deleted"))
	guestInRoot.mu.Lock()
	if len(guestInRoot.reasons) > 0 {
		t.Errorf("guest in / was closed: %q", guestInRoot.reasons)
	}
	guestInRoot.mu.Unlock()
	_, err := h.Nodes[0].Open(t.Context(), mq.User{Name: "guest"}, "v", func(*mq.Error) {})
	brokertest.WantErrorText(t, err, "NOT_ALLOWED - vhost v not found")
}

func TestAdministerValidation(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	for _, c := range []struct {
		op   meta.Op
		want string
	}{
		{meta.UserAdd{}, "PRECONDITION_FAILED - user cannot be an empty string"},
		{meta.UserAdd{Name: "guest"}, `PRECONDITION_FAILED - User "guest" already exists`},
		{meta.UserTags{Name: "guest", Tags: []string{""}}, "PRECONDITION_FAILED - a tag has 0 bytes, it must have 1 to 255"},
		{meta.VHostPut{}, "PRECONDITION_FAILED - vhost cannot be an empty string"},
		{meta.PermissionSet{User: "guest", VHost: "/", Write: "("}, "PRECONDITION_FAILED - invalid regular expression '(': error parsing regexp: missing closing ): `(`"},
		{meta.TopicPermissionSet{User: "guest", VHost: "/", Read: "(?=a)"}, "PRECONDITION_FAILED - invalid regular expression '(?=a)': error parsing regexp: invalid or unsupported Perl syntax: `(?=`"},
		{meta.UserPassword{Name: "eve"}, `NOT_FOUND - User "eve" does not exist`},
	} {
		_, err := h.Nodes[0].Operator().Administer(t.Context(), c.op)
		brokertest.WantErrorText(t, err, c.want)
	}
	changed, err := h.Nodes[0].Operator().Administer(t.Context(), meta.UserDelete{Name: "eve"})
	if changed || err != nil {
		t.Errorf("deleting a missing user: %v, %v", changed, err)
	}
}

func TestOperatorDeleteQueue(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	s.PublishTo(t, "", "q", "x", -1)
	q := h.Nodes[0].View().Queue("/", "q")
	_, err := h.Nodes[0].Operator().DeleteQueueAs(t.Context(), "admin", q, false, true)
	brokertest.WantErrorText(t, err, "PRECONDITION_FAILED - queue 'q' in vhost '/' not empty")
	id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, brokertest.NewInbox())
	_, err = h.Nodes[0].Operator().DeleteQueueAs(t.Context(), "admin", q, true, false)
	brokertest.WantErrorText(t, err, "PRECONDITION_FAILED - queue 'q' in vhost '/' in use")
	if err := s.Cancel(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	if _, err := h.Nodes[0].Operator().DeleteQueueAs(t.Context(), "admin", q, false, false); err != nil {
		t.Fatal(err)
	}
	if h.Nodes[1].View().Queue("/", "q") != nil {
		t.Error("the queue still exists")
	}
}

func TestOperatorDeclareWithStaleMetadata(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		laggingNode := h.Nodes[2]
		catchUp := h.Lag(mq.MetadataGroup, laggingNode)
		if _, err := h.Nodes[0].Operator().Administer(t.Context(), meta.VHostPut{Name: "new"}); err != nil {
			t.Fatal(err)
		}
		done := make(chan error)
		go func() { done <- laggingNode.Operator().DeclareAs(t.Context(), "guest", "new", brokertest.DurableQueue) }()
		synctest.Wait()
		catchUp()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestProtectedVHostNotDeleted(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	o := h.Nodes[0].Operator()
	h.Administer(meta.VHostPut{Name: "v", Tags: []string{meta.ProtectedTag}})
	_, err := o.Administer(t.Context(), meta.VHostDelete{Name: "v"})
	brokertest.WantErrorText(t, err, "PRECONDITION_FAILED - virtual host 'v' is protected from deletion")
	h.Administer(meta.VHostPut{Name: "v"})
	if _, err := o.Administer(t.Context(), meta.VHostDelete{Name: "v"}); err != nil {
		t.Error(err)
	}
}
