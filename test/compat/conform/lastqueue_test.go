package conform

import "testing"

// An empty queue name refers to the queue most recently declared on the channel (AMQP 0-9-1 §1.7.2.3.1). It
// is not shared with other channels, or with an earlier channel of the same number.

func TestLastQueueIsPerChannel(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.3.1")
	r := c.openRaw()
	r.call(queueDeclare(c.queue("q", nil), durable, nil), 50, 11)
	r.sendOn(2, channelOpen())
	r.wantMethod(20, 11)
	r.sendOn(2, basicGet("", true))
	r.wantRefusal("channel 404 60.70 NOT_FOUND - no previously declared queue")
}

func TestLastQueueResetOnReopen(t *testing.T) {
	for name, closeAndReopen := range map[string]func(c *fixture, r *rawClient){
		"after the client's close": func(_ *fixture, r *rawClient) { r.call(channelClose(), 20, 41); r.call(channelOpen(), 20, 11) },
		"after an error": func(c *fixture, r *rawClient) {
			r.sendAndWantRefusal("channel 404 50.10 NOT_FOUND - no queue 'conform-none-ID' in vhost '/'", queueDeclare(c.name("none"), passive, nil))
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newFixture(t, "AMQP 0-9-1 §1.7.2.3.1")
			r := c.openRaw()
			r.call(queueDeclare(c.queue("q", nil), durable, nil), 50, 11)
			closeAndReopen(c, r)
			r.sendAndWantRefusal("channel 404 50.30 NOT_FOUND - no previously declared queue", queuePurge(""))
		})
	}
}

func TestLastQueueKeptAfterDelete(t *testing.T) {
	c := newFixture(t, "RabbitMQ: rabbit_channel")
	r, q := c.openRaw(), c.queue("q", nil)
	r.call(queueDeclare(q, durable, nil), 50, 11)
	r.call(queueDelete("", 0), 50, 41)
	r.sendAndWantRefusal("channel 404 60.70 NOT_FOUND - no queue 'conform-q-ID' in vhost '/'", basicGet("", true))
}

func TestNoWaitDeclareSetsLastQueue(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.3.1")
	r, q := c.openRaw(), c.queue("q", nil)
	r.send(queueDeclare(q, durable|noWait, nil))
	r.call(basicGet("", true), 60, 72)
}

func TestEmptyBindingKeyWithNamedQueue(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.3")
	x := c.exchange("x", "direct", nil)
	q := c.boundQueue("q", x, "", nil)
	ch := c.channel()
	ch.sendBodies(x, q, "by the queue's name")
	ch.sendBodies(x, "", "by the empty key")
	equal(t, "body", string(ch.getAutoAck(q).Body), "by the empty key")
	ch.wantEmpty(q)
}

// Client libraries raise an error from any pending call when basic.cancel arrives, so delete-ok must come
// first.
func TestDeleteOkPrecedesCancel(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consumer Cancel Notification"`)
	r, q := c.openRaw(), c.name("q")
	r.call(queueDeclare(q, durable, nil), 50, 11)
	r.call(basicConsume(q, "one", 0, nil), 60, 21)
	r.call(basicConsume(q, "two", 0, nil), 60, 21)
	r.call(queueDelete(q, 0), 50, 41)
	r.wantMethod(60, 30)
	r.wantMethod(60, 30)
	r.call(basicCancel("one"), 60, 31)
}
