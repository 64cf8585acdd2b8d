package conform

import "testing"

func TestTxPublishVisibleAfterCommit(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	q := c.queue("q", nil)
	l := c.channel()
	c.must(l.Tx())
	c.must(l.Publish("", q, false, false, textMessage("m")))
	equal(t, "depth before commit", c.channel().readyCount(q), 0)
	c.must(l.TxCommit())
	equal(t, "depth at the end of the transaction", c.channel().readyCount(q), 1)
}

func TestTxRollbackDiscardsPublish(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	q := c.queue("q", nil)
	l := c.channel()
	c.must(l.Tx())
	c.must(l.Publish("", q, false, false, textMessage("m")))
	c.must(l.TxRollback())
	c.must(l.TxCommit())
	equal(t, "depth at the end of the transaction", c.channel().readyCount(q), 0)
}

func TestTxUncommittedAckDiscarded(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "m")
	l := c.channel()
	c.must(l.Tx())
	c.must(l.awaitGet(q, false).Ack(false))
	c.must(l.Close())
	again := c.channel().awaitGet(q, true)
	equal(t, "redelivered", again.Redelivered, true)
}

func TestTxCommitAppliesAck(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "m")
	l := c.channel()
	c.must(l.Tx())
	c.must(l.awaitGet(q, false).Ack(false))
	c.must(l.TxCommit())
	c.must(l.Close())
	c.channel().wantEmpty(q)
}

func TestTxAckAgainAfterRollback(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "m")
	l := c.channel()
	c.must(l.Tx())
	d := l.awaitGet(q, false)
	c.must(d.Ack(false))
	c.must(l.TxRollback())
	l.wantEmpty(q) // it is not delivered again
	c.must(d.Ack(false))
	c.must(l.TxCommit())
	c.must(l.Close())
	c.channel().wantEmpty(q)
}

func TestTxCommitAppliesNack(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "m")
	l := c.channel()
	c.must(l.Tx())
	c.must(l.awaitGet(q, false).Nack(false, true))
	c.channel().wantEmpty(q)
	c.must(l.TxCommit())
	equal(t, "body", string(c.channel().getAutoAck(q).Body), "m")
}

func TestTxSelectIsIdempotent(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	l := c.channel()
	c.must(l.Tx())
	c.must(l.Tx())
	c.must(l.TxCommit())
}

func TestTxMandatoryReturnedAtCommit(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	r := c.openRaw()
	r.call(txSelect(), 90, 11)
	r.publish("", c.name("none"), mandatory, textMessage("m"))
	r.wantNothing()
	r.send(txCommit())
	r.wantMethod(60, 50)
	r.readContent()
	r.wantMethod(90, 21)
}

func TestTxMissingExchangeRefusedBeforeCommit(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	r := c.openRaw()
	r.call(txSelect(), 90, 11)
	r.publish(c.name("x"), "", 0, textMessage("m"))
	r.wantRefusal("channel 404 60.40 NOT_FOUND - no exchange 'conform-x-ID' in vhost '/'")
}
