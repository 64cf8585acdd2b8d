package integration

import (
	"errors"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/sim/linktest"
)

func TestHeadersBindingIgnoresBoundFromArgument(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		matches := []string{"all", "any", "all-with-x", "any-with-x"}
		down.DeclareExchange("x", "headers")
		for _, match := range matches {
			down.DeclareQueue(match, nil)
			down.With(func(ch *amqp091.Channel) error {
				return ch.QueueBind(match, "", "x", false, amqp091.Table{"x-match": match, "for": match, "x-tenant": match})
			})
		}
		federate(down, up, object{})
		down.AwaitFederation(1)
		up.With(func(ch *amqp091.Channel) (err error) {
			for _, match := range matches {
				other := amqp091.Publishing{Headers: amqp091.Table{"x-tenant": "other"}}
				if match == "all-with-x" {
					other.Headers["for"] = match
				}
				wanted := amqp091.Publishing{Headers: amqp091.Table{"for": match, "x-tenant": match}, Body: []byte("wanted")}
				err = errors.Join(err, ch.Publish("x", "", false, false, other), ch.Publish("x", "", false, false, wanted))
			}
			return err
		})
		<-time.After(time.Second)
		for _, match := range matches {
			if got := linktest.Bodies(down.Drain(match, 0)); !slices.Equal(got, []string{"wanted"}) {
				t.Errorf("the binding with %s received %q", match, got)
			}
		}
	})
}
