package mqtt

import (
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/amqp10/codec"
	"warren/mq/basic"
	"warren/mq/format"
)

func TestMessageSurvivesStorage(t *testing.T) {
	long := strings.Repeat("é", 200)
	topics := rapid.SampledFrom([]string{"a", "a/b", "a.b/*", "/", "$SYS/x", "%2B", "\uFFFD", long})
	texts := rapid.SampledFrom([]string{"", "a", "b", long, "CC", "BCC", Header, deathHeader, responseTopicHeader, correlationHeader, "x-delivery-count"})
	rapid.Check(t, func(t *rapid.T) {
		has := func() bool { return rapid.Bool().Draw(t, "has") }
		m := Message{Topic: topics.Draw(t, "topic"), Payload: []byte("p"), QoS: rapid.Uint8Max(2).Draw(t, "qos"), Retain: has()}
		if m.HasPayloadFormat = has(); m.HasPayloadFormat {
			m.PayloadFormat = rapid.Uint8Max(1).Draw(t, "format")
		}
		if m.HasContentType = has(); m.HasContentType {
			m.ContentType = texts.Draw(t, "type")
		}
		if m.HasExpiry = has(); m.HasExpiry {
			m.ExpirySeconds, m.ReceivedMs = rapid.Uint32().Draw(t, "expiry"), 1234567
		}
		if has() {
			m.ResponseTopic = topics.Draw(t, "response")
		}
		if has() {
			m.CorrelationData = []byte(rapid.SampledFrom([]string{"", "id", "\xff\x00", long}).Draw(t, "correlation"))
		}
		if has() {
			m.Publisher, m.RetainedFor = "client", "#"
		}
		for range rapid.IntRange(0, 4).Draw(t, "properties") {
			m.UserProperties = append(m.UserProperties, UserProperty{texts.Draw(t, "name"), texts.Draw(t, "value")})
		}
		c := m.Encode("x")
		if keys, err := format.ReadSenderKeys(c); err != nil || len(keys.Keys) > 0 {
			t.Fatalf("a user property affects routing: %v, %v", keys, err)
		}
		for _, c := range []mq.Content{c, format.WithCounts(c, 1, 2)} {
			if got := Decode(c); !reflect.DeepEqual(got, m) {
				t.Fatalf("got %+v, want %+v", got, m)
			}
		}
		if topic, publisher := Origin(c); topic != m.Topic || publisher != m.Publisher {
			t.Fatalf("Origin is %q, %q", topic, publisher)
		}
	})
}

func TestPlainMessageHasNoHeaders(t *testing.T) {
	m := Message{Topic: "a/b", QoS: 1, Payload: []byte("p")}
	c := m.Encode("x")
	if p, _ := format.Decode(c); p.Present != basic.HasDeliveryMode || p.DeliveryMode != 2 || string(c.RoutingKey()) != "a.b" {
		t.Errorf("got %+v with the key %q", p, c.RoutingKey())
	}
	scratch := make([]byte, 0, 8)
	if n := testing.AllocsPerRun(1000, func() { m.AppendProperties(scratch) }); n > 0 {
		t.Errorf("AppendProperties allocates %v times", n)
	}
}

func TestHeaderDoesNotOutliveWhatItRefines(t *testing.T) {
	m := Message{Topic: "a.b/c", QoS: 2, Retain: true, Publisher: "client", HasExpiry: true, ExpirySeconds: 5, ReceivedMs: 1}
	c := m.Encode("x")
	if got := Topic(format.WithAddress(c, "x", "d.e")); got != "d/e" {
		t.Errorf("the topic after a new routing key is %q", got)
	}
	letter, err := format.WithDeath(c, &format.Death{Queue: "q", Reason: "expired", Exchange: "x"})
	if err != nil {
		t.Fatal(err)
	}
	if got := Decode(letter.Content); got.Topic != m.Topic || got.Retain || got.Publisher != "" || got.HasExpiry {
		t.Errorf("the dead letter is %+v", got)
	}
	if got := Decode(WithoutHeader(c)); got.Topic != "a/b/c" || got.QoS != 1 || got.Retain {
		t.Errorf("without the header, the message is %+v", got)
	}
	forged := amqp10.AppendAnnotation(nil, Header, mq.Table{{Key: fieldQoS, Value: int32(0)}})
	if got := Decode(format.WithAnnotations(c, string(forged))); got.QoS != 2 {
		t.Errorf("a consumer's annotation has replaced the header: %+v", got)
	}
}

func TestDecodeAMQP091(t *testing.T) {
	got := Decode(format.Encode("x", "a.b", basic.Properties{
		Present: basic.HasHeaders | basic.HasExpiration | basic.HasCorrelationID, Expiration: "1500", CorrelationID: "id",
		Headers: mq.Table{
			{Key: responseTopicHeader, Value: "r.s"}, {Key: "n", Value: int32(3)}, {Key: "void"}, {Key: "flag", Value: true},
			{Key: "table", Value: mq.Table{}}, {Key: "binary", Value: "\xff"}, {Key: "long", Value: strings.Repeat("a", 1<<16)},
		},
	}, []byte("p")))
	want := Message{
		Topic: "a/b", Payload: []byte("p"), HasExpiry: true, ExpirySeconds: 2, ResponseTopic: "r/s", CorrelationData: []byte("id"),
		UserProperties: []UserProperty{{"n", "3"}, {"void", ""}, {"flag", "true"}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestRequestCrossesAMQP10(t *testing.T) {
	m := Message{Topic: "a/b", QoS: 1, Payload: []byte("p"), ResponseTopic: "r/a b", CorrelationData: []byte("id"), UserProperties: []UserProperty{{"k", "v"}}}
	var converted amqp10.Message
	if err := converted.Parse(amqp10.AppendMessage(nil, m.Encode("amq.topic"))); err != nil {
		t.Fatal(err)
	}
	if to, id := converted.Property(amqp10.FieldReplyTo), converted.Property(amqp10.FieldCorrelationID); !to.EqualsText("/exchanges/amq.topic/r.a%20b") || id.Kind() != codec.Binary {
		t.Errorf("reply-to is %q, and the correlation ID %+v", to.Data, id)
	}
	if got := Decode(converted.ContentIn(nil, "amq.topic", "a.b")); !reflect.DeepEqual(got, m) {
		t.Errorf("got %+v, want %+v", got, m)
	}
}

func TestRemaining(t *testing.T) {
	for _, c := range []struct {
		interval, want uint32
		waitedMs       int64
		expired        bool
	}{{5, 5, 0, false}, {5, 5, -9000, false}, {5, 3, 2100, false}, {5, 1, 4999, false}, {5, 0, 5000, true}, {0, 0, 10, false}, {0, 0, 1000, true}} {
		m := Message{HasExpiry: true, ExpirySeconds: c.interval, ReceivedMs: 10000}
		if got, expired := m.Remaining(10000 + c.waitedMs); got != c.want || expired != c.expired {
			t.Errorf("%+v: got %d, %v", c, got, expired)
		}
	}
}

func TestSubscriptionSurvivesBinding(t *testing.T) {
	for _, s := range []Subscription{{Filter: "a.b/+"}, {"$share/g/#", 2, true, true, 2, 1<<28 - 1}, {Filter: strings.Repeat("a/", 200) + "#", QoS: 1}} {
		if got := SubscriptionOf(s.Binding("client")); got != s {
			t.Errorf("got %+v, want %+v", got, s)
		}
	}
	if got := SubscriptionOf("a.*", mq.Table{{Key: filterArg, Value: "#"}}); got != (Subscription{Filter: "a/+", QoS: 1}) {
		t.Errorf("a filter that contradicts its key gives %+v", got)
	}
}
