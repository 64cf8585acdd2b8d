package mqtt

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/frontend"
	"warren/frontend/mqtt/wire"
	"warren/mq"
	core "warren/mq/mqtt"
)

// fakeSubscriber delivers the messages of its broker's feed, whatever the subscriptions are.
type fakeSubscriber struct {
	core.Subscriber
	b *fakeBroker
}

func (s fakeSession) OpenSubscriber(spec core.SubscriberSpec) core.Subscriber {
	s.b.locked(func() { s.b.feedReady = spec.Ready })
	return fakeSubscriber{b: s.b}
}

func (fakeSession) ReadRetained(context.Context, string, string, int) ([]mq.Content, string, error) {
	return nil, "", nil
}

func (fakeSubscriber) Subscribe(context.Context, ...core.Subscription) []error { return nil }
func (fakeSubscriber) Unsubscribe(string) bool                                 { return false }
func (fakeSubscriber) Close()                                                  {}

func (s fakeSubscriber) Next(bool) (d core.Delivery, ok bool) {
	s.b.locked(func() {
		if ok = len(s.b.feed) > 0; ok {
			d, s.b.feed = s.b.feed[0], s.b.feed[1:]
		}
	})
	return d, ok
}

// subscribeTo returns a 5.0 client to which the messages are being delivered.
func (f *fixture) subscribeTo(properties wire.Properties, messages ...core.Message) testClient {
	c := f.connect(wire.V5, wire.Connect{Properties: properties})
	c.send(&wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: "#"}}})
	expectPacket[*wire.Suback](c)
	synctest.Wait()
	for i := range messages {
		f.broker.feed = append(f.broker.feed, core.Delivery{Message: &messages[i]})
	}
	f.broker.feedReady()
	return c
}

func TestOutboundTopicAliases(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		var messages []core.Message
		for _, topic := range []string{"a", "b", "a", "c", "c", "b"} {
			messages = append(messages, core.Message{Topic: topic})
		}
		c := f.subscribeTo(wire.Properties{}.WithInt(wire.TopicAliasMaximum, 2), messages...)
		for i, want := range []struct {
			topic string
			alias uint32
		}{{"a", 1}, {"b", 2}, {"", 1}, {"c", 0}, {"c", 0}, {"", 2}} {
			p := expectPacket[*wire.Publish](c)
			if alias, _ := p.Properties.Int(wire.TopicAlias); string(p.Topic) != want.topic || alias != want.alias {
				f.Errorf("message %d has the topic %q and the alias %d, want %v", i, p.Topic, alias, want)
			}
		}
	})
}

func TestMaximumPacketSizeOfClient(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		const limit, headBytes = 30, 6
		properties := wire.Properties{}.WithInt(wire.MaximumPacketSize, limit).WithInt(wire.TopicAliasMaximum, 1)
		c := f.subscribeTo(properties, core.Message{Topic: "a", Payload: make([]byte, limit-headBytes+1)}, core.Message{Topic: "b", Payload: make([]byte, limit-headBytes)})
		if p := expectPacket[*wire.Publish](c); string(p.Topic) != "b" || p.Size(wire.V5) != limit {
			f.Errorf("got %+v with %d bytes", p, p.Size(wire.V5))
		}
		c.send(&wire.Connect{})
		if p := expectPacket[*wire.Disconnect](c); p.Reason != wire.ProtocolError || p.Properties != nil {
			f.Errorf("got %+v, want a protocol error without its long explanation", p)
		}
	})
}

func TestPropertiesReachSubscriber(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		properties := func(expiry uint32) wire.Properties {
			return wire.Properties{}.WithInt(wire.PayloadFormatIndicator, 1).WithInt(wire.MessageExpiryInterval, expiry).WithString(wire.ContentType, "").
				WithString(wire.ResponseTopic, "r.s/t").WithBytes(wire.CorrelationData, []byte{0}).WithUser("k", "2").WithUser("j", "").WithUser("k", "1")
		}
		f.connect(wire.V5, wire.Connect{}).send(&wire.Publish{Topic: []byte("a"), Properties: properties(10).WithInt(wire.TopicAlias, 1)})
		f.expectEvents("publish a")
		time.Sleep(3 * time.Second)
		m := f.broker.messages[0]
		m.UserProperties = slices.Insert(m.UserProperties, 1, core.UserProperty{Name: "from AMQP", Value: "line\nline"})
		if p := expectPacket[*wire.Publish](f.subscribeTo(nil, m)); !bytes.Equal(p.Properties, properties(7)) {
			f.Errorf("properties %q, want %q", p.Properties, properties(7))
		}
	})
}

func TestLargePayloadIsWrittenInPieces(t *testing.T) {
	withFixture(t, Config{}, func(f *fixture) {
		payload := []byte(strings.Repeat("abcdefg", frontend.WriteBytes))
		c := f.subscribeTo(nil, core.Message{Topic: "a", Payload: payload}, core.Message{Topic: "b"})
		if p := expectPacket[*wire.Publish](c); !bytes.Equal(p.Payload, payload) || string(expectPacket[*wire.Publish](c).Topic) != "b" {
			f.Error("the messages changed")
		}
	})
}
