package queues

import (
	"testing"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/mq"
)

func wantError(t *testing.T, err error, code mq.Code, text string) {
	t.Helper()
	if e, ok := err.(*mq.Error); !ok || e.Code != code || e.Text != text {
		t.Errorf("got %v, want %d %s", err, code, text)
	}
}

func TestConnectionsAreLimitedOverAllNodes(t *testing.T) {
	for _, c := range []struct{ setting, text string }{
		{meta.VHostLimitsSetting("/"), "access to vhost '/' refused for user 'guest': connection limit (2) is reached"},
		{meta.UserLimitsSetting("guest"), "connection refused for user 'guest': user connection limit (2) is reached"},
	} {
		h := brokertest.NewCluster(t, 3, 1)
		h.SetLimit(t, c.setting, `{"max-connections":2}`)
		first, second := h.Nodes[0].Connect(t), h.Nodes[1].Connect(t)
		_, err := h.Nodes[2].Open(t.Context(), mq.User{Name: "guest"}, "/", func(*mq.Error) {})
		wantError(t, err, mq.NotAllowed, c.text)
		if err := first.Close(); err != nil {
			t.Fatal(err)
		}
		h.Nodes[2].Connect(t)
		h.SetLimit(t, c.setting, `{"max-connections":-1}`)
		h.Nodes[2].Connect(t)
		_ = second
	}
}

func TestChannelsOfAUserAreLimitedOverAllNodes(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	h.SetLimit(t, meta.UserLimitsSetting("guest"), `{"max-channels":2}`)
	a, b := h.Nodes[0].Connect(t), h.Nodes[1].Connect(t)
	for _, s := range []*brokertest.Client{a, b} {
		if err := s.OpenChannel(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	wantError(t, b.OpenChannel(t.Context()), mq.NotAllowed, "number of channels opened for user 'guest' has reached the maximum allowed user limit of (2)")
	a.CloseChannel()
	if err := b.OpenChannel(t.Context()); err != nil {
		t.Errorf("after another channel closed: %v", err)
	}
}

func TestQueuesOfAVHostAreLimited(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	h.SetLimit(t, meta.VHostLimitsSetting("/"), `{"max-queues":1}`)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	s.MustDeclare(t, brokertest.DurableQueue) // it already exists
	_, err := s.Change(t.Context(), mq.QueueDeclare{Name: "another"})
	wantError(t, err, mq.PreconditionFailed, "cannot declare queue 'another': queue limit in vhost '/' (1) is reached")
}

func TestLimitsDeletedWithVHostOrUser(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	n := h.Nodes[0]
	for _, op := range []meta.Op{
		meta.VHostPut{Name: "v"}, meta.UserAdd{Name: "u"},
		meta.SettingPut{Name: meta.VHostLimitsSetting("v"), Value: `{"max-queues":0}`},
		meta.SettingPut{Name: meta.UserLimitsSetting("u"), Value: `{"max-channels":0}`},
		meta.VHostDelete{Name: "v"}, meta.UserDelete{Name: "u"},
	} {
		if _, err := n.Operator().Administer(t.Context(), op); err != nil {
			t.Fatal(err)
		}
	}
	if _, ok := n.View().VHostQueueLimit("v"); ok {
		t.Error("the deleted vhost's limit remains")
	}
	if _, ok := n.View().UserChannelLimit("u"); ok {
		t.Error("the deleted user's limit remains")
	}
	if _, err := n.Operator().Administer(t.Context(), meta.SettingPut{Name: meta.LevelSetting, Value: "9"}); err == nil {
		t.Error("an operator changed the feature level setting")
	}
}

func TestNodeConnectionAndChannelLimits(t *testing.T) {
	h := brokertest.BuildCluster(t, 2, 1, 0, func(i int, o *broker.Options) {
		if i == 0 {
			o.Rules.ConnectionMax, o.Rules.ChannelMax = 1, 2
		}
	})
	n := h.Nodes[0]
	s := n.Connect(t)
	h.Nodes[1].Connect(t)
	_, err := n.Open(t.Context(), mq.User{Name: "guest"}, "/", func(*mq.Error) {})
	wantError(t, err, mq.NotAllowed, "connection refused: node connection limit (1) is reached")
	for range 2 {
		if err := s.OpenChannel(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	want := "number of channels opened on node '" + string(n.ID) + "' has reached the maximum allowed limit of (2)"
	wantError(t, s.OpenChannel(t.Context()), mq.NotAllowed, want)
	s.CloseChannel()
	if err := s.OpenChannel(t.Context()); err != nil {
		t.Errorf("after another channel closed: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	n.Connect(t)
}
