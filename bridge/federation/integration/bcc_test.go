package integration

import (
	"errors"
	"net/http"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/sim/linktest"
)

// The upstream exposes a BCC key only while the link has a binding for it, so the two deliveries differ.
func TestRedeliveryWithDifferentBCCDeduplicated(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		bindOutQueue(down, "k")
		down.DeclareQueue("audit", nil)
		down.Bind("audit", "blind", "x")
		federate(down, up, object{})
		down.AwaitFederation(1)
		repair := down.Stall(up) // the message arrives, and its acknowledgement is lost
		up.With(func(ch *amqp091.Channel) error {
			m := amqp091.Publishing{Headers: amqp091.Table{"BCC": []any{"blind"}}}
			return errors.Join(ch.Tx(), ch.Publish("x", "k", false, false, m), ch.TxCommit())
		})
		down.AwaitReady("audit", 1)
		down.With(func(ch *amqp091.Channel) error { return ch.QueueUnbind("audit", "blind", "x", nil) })
		down.Reset(up)
		repair()
		up.Publish("x", "k", "last")
		expectEachOnce(t, down, 2)
	})
}

// A binding is replaced while the link holds messages whose BCC keys the upstream has masked for it.
func TestBlockedLinkKeepsBCCAcrossRebind(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		const count = 10
		up, down := c[0], c[1]
		bindOutQueue(down, "to.*")
		federate(down, up, object{})
		down.AwaitFederation(1)
		down.SetPolicy("full", "^out$", "queues", object{"max-length": 1, "overflow": "reject-publish"})
		up.With(func(ch *amqp091.Channel) error {
			err := ch.Tx()
			for range count {
				m := amqp091.Publishing{Headers: amqp091.Table{"BCC": []any{"to.secret"}}}
				err = errors.Join(err, ch.Publish("x", "k", false, false, m))
			}
			return errors.Join(err, ch.TxCommit())
		})
		<-time.After(2 * time.Second)
		down.Bind("out", "to.secret", "x")
		down.With(func(ch *amqp091.Channel) error { return ch.QueueUnbind("out", "to.*", "x", nil) })
		awaitRelayBindings(up, "to.secret")
		down.Do(http.MethodDelete, "/api/policies/%2F/full", nil, nil)
		expectEachOnce(t, down, count)
	})
}
