package conform

import (
	"fmt"
	"slices"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

func TestConsistentHashByRoutingKey(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consistent Hash Exchange"`, "x-consistent-hash")
	x := c.exchange("x", "x-consistent-hash", nil)
	a, b := c.boundQueue("a", x, "1", nil), c.boundQueue("b", x, "1", nil)
	ch := c.channel()
	const keys, rounds = 50, 2
	for range rounds {
		for k := range keys {
			ch.sendBodies(x, fmt.Sprint("key", k), fmt.Sprint(k))
		}
	}
	na, nb := ch.readyCount(a), ch.readyCount(b)
	equal(t, "messages in both queues", na+nb, keys*rounds)
	if na == 0 || nb == 0 || na%rounds != 0 {
		t.Errorf("unexpected distribution: %d messages in one queue and %d in the other", na, nb)
	}
	inA := map[string]int{}
	for _, body := range ch.getBodies(a, na) {
		inA[body]++
	}
	for body, n := range inA {
		equal(t, "count of "+body, n, rounds)
	}
}

func TestConsistentHashByHeader(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consistent Hash Exchange"`, "x-consistent-hash")
	x := c.exchange("x", "x-consistent-hash", amqp.Table{"hash-header": "h"})
	a, b := c.boundQueue("a", x, "1", nil), c.boundQueue("b", x, "1", nil)
	ch := c.channel()
	for i := range 40 {
		p := textMessage("m")
		p.Headers = amqp.Table{"h": "same"}
		ch.send(x, fmt.Sprint(i), p)
	}
	depths := []int{ch.readyCount(a), ch.readyCount(b)}
	slices.Sort(depths)
	equal(t, "depths", fmt.Sprint(depths), "[0 40]")
}

func TestConsistentHashByProperty(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consistent Hash Exchange"`, "x-consistent-hash")
	x := c.exchange("x", "x-consistent-hash", amqp.Table{"hash-property": "message_id"})
	a, b := c.boundQueue("a", x, "1", nil), c.boundQueue("b", x, "1", nil)
	ch := c.channel()
	for i := range 40 {
		p := textMessage("m")
		p.MessageId = "same"
		ch.send(x, fmt.Sprint(i), p)
	}
	depths := []int{ch.readyCount(a), ch.readyCount(b)}
	slices.Sort(depths)
	equal(t, "depths", fmt.Sprint(depths), "[0 40]")
}

func TestRandomExchangeRoutesToOneQueue(t *testing.T) {
	for _, kind := range []string{"x-random", "x-modulus-hash"} {
		t.Run(kind, func(t *testing.T) {
			c := newFixture(t, `RabbitMQ "Exchanges"`, kind)
			x := c.exchange("x", kind, nil)
			a, b := c.boundQueue("a", x, "", nil), c.boundQueue("b", x, "", nil)
			ch := c.channel()
			for i := range 60 {
				ch.sendBodies(x, fmt.Sprint(i), "m")
			}
			na, nb := ch.readyCount(a), ch.readyCount(b)
			equal(t, "messages in both queues", na+nb, 60)
			if na == 0 || nb == 0 {
				t.Errorf("unexpected distribution: %d messages in one queue and %d in the other", na, nb)
			}
		})
	}
}

func TestModulusHashIsStablePerKey(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Exchanges"`, "x-modulus-hash")
	x := c.exchange("x", "x-modulus-hash", nil)
	a, b := c.boundQueue("a", x, "", nil), c.boundQueue("b", x, "", nil)
	ch := c.channel()
	for range 20 {
		ch.sendBodies(x, "same", "m")
	}
	depths := []int{ch.readyCount(a), ch.readyCount(b)}
	slices.Sort(depths)
	equal(t, "depths", fmt.Sprint(depths), "[0 20]")
}

func TestRecentHistoryReplaysOnBind(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Recent History Exchange"`, "x-recent-history")
	x := c.exchange("x", "x-recent-history", amqp.Table{"x-recent-history-length": 2})
	ch := c.channel()
	ch.sendBodies(x, "", "1", "2", "3")
	q := c.boundQueue("q", x, "", nil)
	got := ch.getBodies(q, 2)
	slices.Sort(got)
	equal(t, "history", fmt.Sprint(got), "[2 3]")
	ch.sendBodies(x, "", "4")
	equal(t, "message after the history", string(ch.getAutoAck(q).Body), "4")
}

func TestRecentHistoryNoStoreHeader(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Recent History Exchange"`, "x-recent-history")
	x := c.exchange("x", "x-recent-history", nil)
	ch := c.channel()
	p := textMessage("secret")
	p.Headers = amqp.Table{"x-recent-history-no-store": true}
	ch.send(x, "", p)
	ch.sendBodies(x, "", "known")
	q := c.boundQueue("q", x, "", nil)
	equal(t, "history", string(ch.getAutoAck(q).Body), "known")
	ch.wantEmpty(q)
}

func TestLocalRandomExchangeRouting(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Local Random Exchange"`, "x-local-random")
	x := c.exchange("x", "x-local-random", nil)
	ch, q := c.channel(), c.name("q")
	_, err := ch.QueueDeclare(q, false, false, true, false, nil)
	c.must(err)
	c.must(ch.QueueBind(q, "", x, false, nil))
	ch.sendBodies(x, "any", "m")
	equal(t, "body", string(ch.getAutoAck(q).Body), "m")
}
