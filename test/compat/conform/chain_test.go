package conform

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	e2eSource       = `RabbitMQ "Exchange to Exchange Bindings"`
	alternateSource = `RabbitMQ "Alternate Exchanges"`
)

func alternateExchangeArgs(name string) amqp.Table { return amqp.Table{"alternate-exchange": name} }

func TestExchangeBindingRoutes(t *testing.T) {
	c := newFixture(t, e2eSource)
	x, y := c.exchange("x", "direct", nil), c.exchange("y", "fanout", nil)
	c.must(c.channel().ExchangeBind(y, "k", x, false, nil))
	q := c.boundQueue("q", y, "", nil)
	ch := c.channel()
	ch.sendBodies(x, "other", "no")
	ch.sendBodies(x, "k", "yes")
	d := ch.getAutoAck(q)
	equal(t, "body", string(d.Body), "yes")
	equal(t, "exchange", d.Exchange, x)
	equal(t, "routing key", d.RoutingKey, "k")
}

func TestExchangeUnbind(t *testing.T) {
	c := newFixture(t, e2eSource)
	x, y := c.exchange("x", "direct", nil), c.exchange("y", "fanout", nil)
	ch := c.channel()
	c.must(ch.ExchangeBind(y, "k", x, false, nil))
	c.must(ch.ExchangeUnbind(y, "k", x, false, nil))
	q := c.boundQueue("q", y, "", nil)
	ch.sendBodies(x, "k", "m")
	ch.wantEmpty(q)
}

func TestExchangeBindingCycle(t *testing.T) {
	c := newFixture(t, e2eSource)
	x, y := c.exchange("x", "fanout", nil), c.exchange("y", "fanout", nil)
	ch := c.channel()
	c.must(ch.ExchangeBind(y, "", x, false, nil))
	c.must(ch.ExchangeBind(x, "", y, false, nil))
	a, b := c.boundQueue("a", x, "", nil), c.boundQueue("b", y, "", nil)
	ch.sendBodies(x, "", "m")
	for _, q := range []string{a, b} {
		equal(t, "body", string(ch.getAutoAck(q).Body), "m")
		ch.wantEmpty(q)
	}
}

func TestExchangeBindingToSelf(t *testing.T) {
	c := newFixture(t, e2eSource)
	x := c.exchange("x", "fanout", nil)
	ch := c.channel()
	c.must(ch.ExchangeBind(x, "", x, false, nil))
	q := c.boundQueue("q", x, "", nil)
	ch.sendBodies(x, "", "m")
	ch.getAutoAck(q)
	ch.wantEmpty(q)
}

func TestExchangeBindingDiamondDeliversOnce(t *testing.T) {
	c := newFixture(t, e2eSource)
	x, y, z := c.exchange("x", "fanout", nil), c.exchange("y", "fanout", nil), c.exchange("z", "fanout", nil)
	ch := c.channel()
	c.must(ch.ExchangeBind(y, "", x, false, nil))
	c.must(ch.ExchangeBind(z, "", x, false, nil))
	q := c.boundQueue("q", y, "", nil)
	c.bind(q, z, "", nil)
	ch.sendBodies(x, "", "m")
	ch.getAutoAck(q)
	ch.wantEmpty(q)
}

func TestExchangeBindingToInternalExchange(t *testing.T) {
	c := newFixture(t, e2eSource)
	ch, x, inner := c.channel(), c.exchange("x", "fanout", nil), c.name("inner")
	c.must(ch.ExchangeDeclare(inner, "fanout", true, false, true, false, nil))
	c.exchanges = append(c.exchanges, inner)
	c.must(ch.ExchangeBind(inner, "", x, false, nil))
	q := c.boundQueue("q", inner, "", nil)
	ch.sendBodies(x, "", "m")
	equal(t, "body", string(ch.getAutoAck(q).Body), "m")
}

func TestExchangeUnbindDeletesAutoDeleteSource(t *testing.T) {
	c := newFixture(t, e2eSource)
	ch, x, y := c.channel(), c.name("x"), c.exchange("y", "fanout", nil)
	c.must(ch.ExchangeDeclare(x, "fanout", true, true, false, false, nil))
	c.must(ch.ExchangeBind(y, "", x, false, nil))
	c.must(ch.ExchangeUnbind(y, "", x, false, nil))
	wantErrorCode(t, ch.ExchangeDeclarePassive(x, "fanout", true, true, false, false, nil), 404)
}

func TestAlternateExchangeReceivesUnroutable(t *testing.T) {
	c := newFixture(t, alternateSource)
	ae := c.exchange("ae", "fanout", nil)
	x := c.exchange("x", "direct", alternateExchangeArgs(ae))
	q, unroutedQueue := c.boundQueue("q", x, "k", nil), c.boundQueue("rest", ae, "", nil)
	ch := c.channel()
	ch.sendBodies(x, "k", "routed")
	ch.sendBodies(x, "other", "lost")
	equal(t, "routed message", string(ch.getAutoAck(q).Body), "routed")
	d := ch.getAutoAck(unroutedQueue)
	equal(t, "next message", string(d.Body), "lost")
	equal(t, "exchange", d.Exchange, x)
	ch.wantEmpty(unroutedQueue)
}

func TestAlternateExchangeChain(t *testing.T) {
	c := newFixture(t, alternateSource)
	second := c.exchange("second", "fanout", nil)
	first := c.exchange("first", "direct", alternateExchangeArgs(second))
	x := c.exchange("x", "direct", alternateExchangeArgs(first))
	q := c.boundQueue("q", second, "", nil)
	ch := c.channel()
	ch.sendBodies(x, "k", "m")
	equal(t, "body", string(ch.getAutoAck(q).Body), "m")
}

func TestAlternateExchangeCycle(t *testing.T) {
	c := newFixture(t, alternateSource)
	x := c.exchange("x", "direct", alternateExchangeArgs(c.name("y")))
	y := c.exchange("y", "direct", alternateExchangeArgs(x))
	r := c.openRaw()
	r.publish(y, "k", mandatory, textMessage("m"))
	equal(t, "reply code of the return", string(r.wantMethod(60, 50).body[:2]), "\x01\x38")
}

func TestAlternateExchangeMissing(t *testing.T) {
	c := newFixture(t, alternateSource)
	x := c.exchange("x", "direct", alternateExchangeArgs(c.name("none")))
	r := c.openRaw()
	r.publish(x, "k", mandatory, textMessage("m"))
	r.wantMethod(60, 50)
}

func TestAlternateExchangeSatisfiesMandatory(t *testing.T) {
	c := newFixture(t, alternateSource)
	ae := c.exchange("ae", "fanout", nil)
	x := c.exchange("x", "direct", alternateExchangeArgs(ae))
	c.boundQueue("q", ae, "", nil)
	r := c.openRaw()
	r.call(confirmSelect(), 85, 11)
	r.publish(x, "k", mandatory, textMessage("m"))
	r.wantMethod(60, 80)
}

func TestAlternateExchangeSkippedAfterExchangeBindingMatch(t *testing.T) {
	c := newFixture(t, alternateSource)
	ae, unboundExchange := c.exchange("ae", "fanout", nil), c.exchange("nowhere", "direct", nil)
	x := c.exchange("x", "direct", alternateExchangeArgs(ae))
	c.must(c.channel().ExchangeBind(unboundExchange, "k", x, false, nil))
	q := c.boundQueue("q", ae, "", nil)
	ch := c.channel()
	ch.sendBodies(x, "k", "m")
	ch.wantEmpty(q)
}

func TestAlternateExchangeRedeclare(t *testing.T) {
	c := newFixture(t, alternateSource)
	x := c.exchange("x", "direct", alternateExchangeArgs("amq.fanout"))
	c.must(c.channel().ExchangeDeclare(x, "direct", true, false, false, false, alternateExchangeArgs("amq.fanout")))
}
