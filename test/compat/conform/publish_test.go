package conform

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

func TestPropertiesRoundTrip(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.1")
	q := c.queue("q", nil)
	sent := amqp.Publishing{
		ContentType: "text/plain", ContentEncoding: "gzip", DeliveryMode: 2, Priority: 3, CorrelationId: "corr",
		ReplyTo: "reply", Expiration: "600000", MessageId: "id", Timestamp: time.Unix(1700000000, 0), Type: "type",
		UserId: "guest", AppId: "app", Body: []byte("body"),
		Headers: amqp.Table{"s": "x", "i": int32(1), "l": int64(2), "t": true, "n": nil, "f": 1.5,
			"table": amqp.Table{"in": "side"}, "list": []any{"a", int32(2)}, "bytes": []byte{0, 255}},
	}
	c.channel().send("", q, sent)
	got := c.channel().getAutoAck(q)
	back := amqp.Publishing{
		ContentType: got.ContentType, ContentEncoding: got.ContentEncoding, DeliveryMode: got.DeliveryMode, Priority: got.Priority,
		CorrelationId: got.CorrelationId, ReplyTo: got.ReplyTo, Expiration: got.Expiration, MessageId: got.MessageId,
		Timestamp: got.Timestamp, Type: got.Type, UserId: got.UserId, AppId: got.AppId, Body: got.Body, Headers: got.Headers,
	}
	equal(t, "timestamp", got.Timestamp.Unix(), sent.Timestamp.Unix())
	sent.Timestamp, back.Timestamp = time.Time{}, time.Time{} // time zone pointers would differ
	equal(t, "message", fmt.Sprint(back), fmt.Sprint(sent))
}

func TestNoPropertiesAdded(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §4.2.6.1")
	q := c.queue("q", nil)
	r := c.openRaw()
	r.publish("", q, 0, amqp.Publishing{Body: []byte("m")})
	c.await("the message", func() bool { return c.channel().readyCount(q) == 1 })
	r.call(basicGet(q, true), 60, 71)
	head := r.next()
	equal(t, "property flags", binary.BigEndian.Uint16(head.body[12:]), 0)
}

func TestEmptyBody(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §4.2.6.2")
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "")
	equal(t, "body size", len(c.channel().getAutoAck(q).Body), 0)
}

func TestMultiFrameBody(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §4.2.6.2")
	q := c.queue("q", nil)
	body := strings.Repeat("0123456789abcdef", 1<<16)
	c.channel().sendBodies("", q, body)
	if got := string(c.channel().getAutoAck(q).Body); got != body {
		t.Errorf("got %d octets, want the %d that were sent", len(got), len(body))
	}
}

func TestBodyInOneByteFrames(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §4.2.6.2")
	q := c.queue("q", nil)
	r := c.openRaw()
	r.send(basicPublish("", q, 0))
	r.write(frame(frameHeader, 1, contentHeader(60, 3, []byte{0, 0})))
	for _, b := range "abc" {
		r.write(frame(frameBody, 1, []byte{byte(b)}))
	}
	equal(t, "body", string(c.channel().getAutoAck(q).Body), "abc")
}

func TestInterleavedChannelFrames(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §4.2.6")
	q := c.queue("q", nil)
	r := c.openRaw()
	r.sendOn(2, channelOpen())
	r.wantMethod(20, 11)
	r.send(basicPublish("", q, 0))
	r.sendOn(2, basicPublish("", q, 0))
	r.write(frame(frameHeader, 1, contentHeader(60, 1, []byte{0, 0})))
	r.write(frame(frameHeader, 2, contentHeader(60, 1, []byte{0, 0})))
	r.write(frame(frameBody, 2, []byte("2")))
	r.write(frame(frameBody, 1, []byte("1")))
	got := c.channel().getBodies(q, 2)
	if got[0] == got[1] {
		t.Errorf("bodies = %v, want two distinct messages", got)
	}
}

func TestMandatoryUnroutableReturned(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.9")
	ch := c.channel()
	p := textMessage("back")
	p.MessageId = "id"
	p.Headers = amqp.Table{"h": "v"}
	c.must(ch.Publish("amq.direct", c.name("k"), true, false, p))
	returned := receive(t, ch.returns)
	equal(t, "code", returned.ReplyCode, 312)
	equal(t, "text", returned.ReplyText, "NO_ROUTE")
	equal(t, "exchange", returned.Exchange, "amq.direct")
	equal(t, "key", returned.RoutingKey, c.name("k"))
	equal(t, "body", string(returned.Body), "back")
	equal(t, "id", returned.MessageId, "id")
	equal[any](t, "header", returned.Headers["h"], "v")
}

func TestMandatoryRoutedNotReturned(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.7.3")
	ch := c.channel()
	c.must(ch.Publish("", c.queue("q", nil), true, false, textMessage("m")))
	wantNothing(t, ch.returns)
}

func TestUnroutableDropped(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.7")
	r := c.openRaw()
	r.publish("amq.direct", c.name("k"), 0, textMessage("m"))
	r.wantNothing()
}

func TestReturnPrecedesConfirm(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Publisher Confirms"`)
	r := c.openRaw()
	r.call(confirmSelect(), 85, 11)
	r.publish("", c.name("none"), mandatory, textMessage("m"))
	r.wantMethod(60, 50)
	r.readContent()
	r.wantMethod(60, 80)
}

func TestUnroutableConfirmed(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Publisher Confirms"`)
	equal(t, "acked", c.channel().trySend("amq.direct", c.name("k"), textMessage("m")), true)
}

func TestConfirmTagsStartAtOne(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Publisher Confirms"`)
	q := c.queue("q", nil)
	r := c.openRaw()
	r.publish("", q, 0, textMessage("before"))
	r.call(confirmSelect(), 85, 11)
	for tag := uint64(1); tag <= 3; tag++ {
		r.publish("", q, 0, textMessage("m"))
		equal(t, "tag", binary.BigEndian.Uint64(r.wantMethod(60, 80).body), tag)
	}
}

func TestConfirmSelectIsIdempotent(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Publisher Confirms"`)
	q := c.queue("q", nil)
	r := c.openRaw()
	r.call(confirmSelect(), 85, 11)
	r.publish("", q, 0, textMessage("1"))
	r.wantMethod(60, 80)
	r.call(confirmSelect(), 85, 11)
	r.publish("", q, 0, textMessage("2"))
	equal(t, "tag", binary.BigEndian.Uint64(r.wantMethod(60, 80).body), 2)
}

func TestBurstConfirmedExactlyOnce(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Publisher Confirms"`)
	q := c.queue("q", nil)
	r := c.openRaw()
	r.call(confirmSelect(), 85, 11)
	const n = 200
	for range n {
		r.publish("", q, 0, textMessage("m"))
	}
	seen := map[uint64]bool{}
	for lowestUnconfirmed := uint64(1); len(seen) < n; {
		f := r.wantMethod(60, 80)
		tag := binary.BigEndian.Uint64(f.body)
		if f.body[8] == 0 {
			lowestUnconfirmed = tag // the confirm covers only this tag
		}
		for ; lowestUnconfirmed <= tag; lowestUnconfirmed++ {
			if f.body[8] == 0 && seen[lowestUnconfirmed] {
				t.Fatalf("%d is confirmed twice", lowestUnconfirmed)
			}
			seen[lowestUnconfirmed] = true
		}
		for lowestUnconfirmed = 1; seen[lowestUnconfirmed]; lowestUnconfirmed++ {
		}
	}
	r.wantNothing()
}

func TestConfirmWaitsForAllQueues(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Publisher Confirms"`)
	x := c.exchange("x", "fanout", nil)
	var queues []string
	for _, name := range []string{"a", "b", "c", "d"} {
		queues = append(queues, c.boundQueue(name, x, "", nil))
	}
	c.channel().sendBodies(x, "", "m")
	ch := c.channel()
	for _, q := range queues {
		equal(t, "depth of "+q, ch.readyCount(q), 1)
	}
}

func TestNoConfirmForMissingExchange(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Publisher Confirms"`)
	r := c.openRaw()
	r.call(confirmSelect(), 85, 11)
	r.publish(c.name("none"), "", 0, textMessage("m"))
	r.wantMethod(20, 40)
}

func TestPublishOrderPreserved(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §4.7")
	q := c.queue("q", nil)
	ch := c.channel()
	var want []string
	for i := range 100 {
		want = append(want, fmt.Sprint(i))
		c.must(ch.Publish("", q, false, false, textMessage(want[i])))
	}
	equal(t, "delivery order", fmt.Sprint(c.channel().getBodies(q, 100)), fmt.Sprint(want))
}

func TestCCAndBCCRouting(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Sender-selected Distribution"`, "CC and BCC")
	a, b, d := c.queue("a", nil), c.queue("b", nil), c.queue("d", nil)
	p := textMessage("m")
	p.Headers = amqp.Table{"CC": []any{b}, "BCC": []any{d}}
	ch := c.channel()
	ch.send("", a, p)
	for _, q := range []string{a, b, d} {
		got := ch.getAutoAck(q)
		equal(t, "routing key", got.RoutingKey, a)
		equal(t, "CC", fmt.Sprint(got.Headers["CC"]), fmt.Sprint([]any{b}))
		if _, ok := got.Headers["BCC"]; ok {
			t.Error("BCC header was delivered")
		}
	}
}

func TestCCDeliversOnce(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Sender-selected Distribution"`, "CC and BCC")
	x := c.exchange("x", "direct", nil)
	q := c.boundQueue("q", x, "a", nil)
	c.bind(q, x, "b", nil)
	p := textMessage("m")
	p.Headers = amqp.Table{"CC": []any{"b"}}
	ch := c.channel()
	ch.send(x, "a", p)
	ch.getAutoAck(q)
	ch.wantEmpty(q)
}

func TestCCSatisfiesMandatory(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Sender-selected Distribution"`, "CC and BCC")
	q := c.queue("q", nil)
	p := textMessage("m")
	p.Headers = amqp.Table{"CC": []any{q}}
	ch := c.channel()
	c.must(ch.Publish("", c.name("none"), true, false, p))
	wantNothing(t, ch.returns)
	ch.getAutoAck(q)
}
