package queues

import (
	"errors"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/mq"
)

// fakeToken implements mq.Rights. It allows every vhost, and grants access to some exchanges until a
// deadline.
type fakeToken struct {
	exchanges map[string]bool
	until     time.Time
}

func (*fakeToken) Enter(string) error { return nil }
func (k *fakeToken) Use(_, _, name, _ string) error {
	if !k.exchanges[name] {
		return errors.New("no scope")
	}
	return nil
}
func (*fakeToken) Route(_, _, _, _ string) error { return nil }
func (k *fakeToken) Until() time.Time            { return k.until }

const expiredReason = "CONNECTION_FORCED - the credentials of user 'someone' have expired"

func TestRenewReplacesRightsAndExpiry(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 1, 1)
		var client closeRecorder
		login := func(exchange string) mq.User {
			return mq.User{Name: "someone", Rights: &fakeToken{map[string]bool{exchange: true}, time.Now().Add(time.Minute)}}
		}
		s, err := h.Nodes[0].Open(t.Context(), login("amq.direct"), "/", client.record)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		mayPublish := func(exchange string) bool {
			_, err := s.Publish(t.Context(), &mq.Publish{Content: mq.NewContent(exchange, "k", []byte{0, 0}, 0), ExpirationMs: -1})
			return err == nil
		}
		if !mayPublish("amq.direct") || mayPublish("amq.fanout") {
			t.Error("the first login's rights are not in effect")
		}
		brokertest.AdvanceTime(50 * time.Second)
		if err := s.Renew(login("amq.fanout")); err != nil {
			t.Fatal(err)
		}
		if mayPublish("amq.direct") || !mayPublish("amq.fanout") {
			t.Error("the second login's rights are not in effect")
		}
		brokertest.AdvanceTime(50 * time.Second)
		if client.closedWith(expiredReason)() {
			t.Error("the connection was closed before its expiry")
		}
		brokertest.AdvanceTime(11 * time.Second)
		if !client.closedWith(expiredReason)() {
			t.Errorf("close reasons after the expiry = %q", client.reasons)
		}
	})
}

func TestRefusedConnectionHasNoExpiry(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 1, 1)
		h.SetLimit(t, meta.VHostLimitsSetting("/"), `{"max-connections":0}`)
		var client closeRecorder
		user := mq.User{Name: "someone", Rights: &fakeToken{until: time.Now().Add(time.Minute)}}
		if _, err := h.Nodes[0].Open(t.Context(), user, "/", client.record); err == nil {
			t.Fatal("a connection above the limit was accepted")
		}
		brokertest.AdvanceTime(2 * time.Minute)
		if client.closedWith(expiredReason)() {
			t.Error("a refused connection was closed at its expiry")
		}
	})
}

// slowToken calls duringUse while it checks a permission.
type slowToken struct {
	fakeToken
	duringUse func()
}

func (k *slowToken) Use(vhost, kind, name, permission string) error {
	k.duringUse()
	return k.fakeToken.Use(vhost, kind, name, permission)
}

// The links of an AMQP 1.0 connection publish and renew concurrently.
func TestRouteCheckedBeforeRenewalIsNotCached(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		first := &slowToken{fakeToken: fakeToken{exchanges: map[string]bool{"amq.direct": true}}}
		s, err := brokertest.NewCluster(t, 1, 1).Nodes[0].Open(t.Context(), mq.User{Name: "someone", Rights: first}, "/", nil)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		mayPublish := func() bool {
			_, err := s.Publish(t.Context(), &mq.Publish{Content: mq.NewContent("amq.direct", "k", []byte{0, 0}, 0), ExpirationMs: -1})
			return err == nil
		}
		first.duringUse = func() {
			if err := s.Renew(mq.User{Name: "someone", Rights: &fakeToken{}}); err != nil || mayPublish() {
				t.Errorf("the second login's rights are not in effect: %v", err)
			}
		}
		if !mayPublish() {
			t.Error("the publish that began under the first login was refused")
		}
		if mayPublish() {
			t.Error("the first login's rights are still in effect")
		}
	})
}
