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
	l := c.channel()
	l.sendBodies(x, "other", "no")
	l.sendBodies(x, "k", "yes")
	d := l.getAutoAck(q)
	equal(t, "body", string(d.Body), "yes")
	equal(t, "exchange", d.Exchange, x)
	equal(t, "routing key", d.RoutingKey, "k")
}

func TestExchangeUnbind(t *testing.T) {
	c := newFixture(t, e2eSource)
	x, y := c.exchange("x", "direct", nil), c.exchange("y", "fanout", nil)
	l := c.channel()
	c.must(l.ExchangeBind(y, "k", x, false, nil))
	c.must(l.ExchangeUnbind(y, "k", x, false, nil))
	q := c.boundQueue("q", y, "", nil)
	l.sendBodies(x, "k", "m")
	l.wantEmpty(q)
}

func TestExchangeBindingCycle(t *testing.T) {
	c := newFixture(t, e2eSource)
	x, y := c.exchange("x", "fanout", nil), c.exchange("y", "fanout", nil)
	l := c.channel()
	c.must(l.ExchangeBind(y, "", x, false, nil))
	c.must(l.ExchangeBind(x, "", y, false, nil))
	a, b := c.boundQueue("a", x, "", nil), c.boundQueue("b", y, "", nil)
	l.sendBodies(x, "", "m")
	for _, q := range []string{a, b} {
		equal(t, "body", string(l.getAutoAck(q).Body), "m")
		l.wantEmpty(q)
	}
}

func TestExchangeBindingToSelf(t *testing.T) {
	c := newFixture(t, e2eSource)
	x := c.exchange("x", "fanout", nil)
	l := c.channel()
	c.must(l.ExchangeBind(x, "", x, false, nil))
	q := c.boundQueue("q", x, "", nil)
	l.sendBodies(x, "", "m")
	l.getAutoAck(q)
	l.wantEmpty(q)
}

func TestExchangeBindingDiamondDeliversOnce(t *testing.T) {
	c := newFixture(t, e2eSource)
	x, y, z := c.exchange("x", "fanout", nil), c.exchange("y", "fanout", nil), c.exchange("z", "fanout", nil)
	l := c.channel()
	c.must(l.ExchangeBind(y, "", x, false, nil))
	c.must(l.ExchangeBind(z, "", x, false, nil))
	q := c.boundQueue("q", y, "", nil)
	c.bind(q, z, "", nil)
	l.sendBodies(x, "", "m")
	l.getAutoAck(q)
	l.wantEmpty(q)
}

func TestExchangeBindingToInternalExchange(t *testing.T) {
	c := newFixture(t, e2eSource)
	l, x, inner := c.channel(), c.exchange("x", "fanout", nil), c.name("inner")
	c.must(l.ExchangeDeclare(inner, "fanout", true, false, true, false, nil))
	c.exchanges = append(c.exchanges, inner)
	c.must(l.ExchangeBind(inner, "", x, false, nil))
	q := c.boundQueue("q", inner, "", nil)
	l.sendBodies(x, "", "m")
	equal(t, "body", string(l.getAutoAck(q).Body), "m")
}

func TestExchangeUnbindDeletesAutoDeleteSource(t *testing.T) {
	c := newFixture(t, e2eSource)
	l, x, y := c.channel(), c.name("x"), c.exchange("y", "fanout", nil)
	c.must(l.ExchangeDeclare(x, "fanout", true, true, false, false, nil))
	c.must(l.ExchangeBind(y, "", x, false, nil))
	c.must(l.ExchangeUnbind(y, "", x, false, nil))
	wantErrorCode(t, l.ExchangeDeclarePassive(x, "fanout", true, true, false, false, nil), 404)
}

func TestAlternateExchangeReceivesUnroutable(t *testing.T) {
	c := newFixture(t, alternateSource)
	ae := c.exchange("ae", "fanout", nil)
	x := c.exchange("x", "direct", alternateExchangeArgs(ae))
	q, unroutedQueue := c.boundQueue("q", x, "k", nil), c.boundQueue("rest", ae, "", nil)
	l := c.channel()
	l.sendBodies(x, "k", "routed")
	l.sendBodies(x, "other", "lost")
	equal(t, "routed message", string(l.getAutoAck(q).Body), "routed")
	d := l.getAutoAck(unroutedQueue)
	equal(t, "next message", string(d.Body), "lost")
	equal(t, "exchange", d.Exchange, x)
	l.wantEmpty(unroutedQueue)
}

func TestAlternateExchangeChain(t *testing.T) {
	c := newFixture(t, alternateSource)
	second := c.exchange("second", "fanout", nil)
	first := c.exchange("first", "direct", alternateExchangeArgs(second))
	x := c.exchange("x", "direct", alternateExchangeArgs(first))
	q := c.boundQueue("q", second, "", nil)
	l := c.channel()
	l.sendBodies(x, "k", "m")
	equal(t, "body", string(l.getAutoAck(q).Body), "m")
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
	l := c.channel()
	l.sendBodies(x, "k", "m")
	l.wantEmpty(q)
}

func TestAlternateExchangeRedeclare(t *testing.T) {
	c := newFixture(t, alternateSource)
	x := c.exchange("x", "direct", alternateExchangeArgs("amq.fanout"))
	c.must(c.channel().ExchangeDeclare(x, "direct", true, false, false, false, alternateExchangeArgs("amq.fanout")))
}
