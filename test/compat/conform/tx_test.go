package conform

import "testing"

func TestTxPublishVisibleAfterCommit(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	q := c.queue("q", nil)
	ch := c.channel()
	c.must(ch.Tx())
	c.must(ch.Publish("", q, false, false, textMessage("m")))
	equal(t, "depth before commit", c.channel().readyCount(q), 0)
	c.must(ch.TxCommit())
	equal(t, "depth at the end of the transaction", c.channel().readyCount(q), 1)
}

func TestTxRollbackDiscardsPublish(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	q := c.queue("q", nil)
	ch := c.channel()
	c.must(ch.Tx())
	c.must(ch.Publish("", q, false, false, textMessage("m")))
	c.must(ch.TxRollback())
	c.must(ch.TxCommit())
	equal(t, "depth at the end of the transaction", c.channel().readyCount(q), 0)
}

func TestTxUncommittedAckDiscarded(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "m")
	ch := c.channel()
	c.must(ch.Tx())
	c.must(ch.awaitGet(q, false).Ack(false))
	c.must(ch.Close())
	again := c.channel().awaitGet(q, true)
	equal(t, "redelivered", again.Redelivered, true)
}

func TestTxCommitAppliesAck(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "m")
	ch := c.channel()
	c.must(ch.Tx())
	c.must(ch.awaitGet(q, false).Ack(false))
	c.must(ch.TxCommit())
	c.must(ch.Close())
	c.channel().wantEmpty(q)
}

func TestTxAckAgainAfterRollback(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "m")
	ch := c.channel()
	c.must(ch.Tx())
	d := ch.awaitGet(q, false)
	c.must(d.Ack(false))
	c.must(ch.TxRollback())
	ch.wantEmpty(q) // it is not delivered again
	c.must(d.Ack(false))
	c.must(ch.TxCommit())
	c.must(ch.Close())
	c.channel().wantEmpty(q)
}

func TestTxCommitAppliesNack(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "m")
	ch := c.channel()
	c.must(ch.Tx())
	c.must(ch.awaitGet(q, false).Nack(false, true))
	c.channel().wantEmpty(q)
	c.must(ch.TxCommit())
	equal(t, "body", string(c.channel().getAutoAck(q).Body), "m")
}

func TestTxSelectIsIdempotent(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.9")
	ch := c.channel()
	c.must(ch.Tx())
	c.must(ch.Tx())
	c.must(ch.TxCommit())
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
