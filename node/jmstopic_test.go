package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"
)

func TestJMSTopicRoutesBySelector(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		ch := start(t, singleNodeConfig(t, "one")).awaitReady().channel()
		mustSucceed(t, ch.ExchangeDeclare("x", "x-jms-topic", true, false, false, false, nil))
		_, err := ch.QueueDeclare("q", true, false, false, false, nil)
		mustSucceed(t, err)
		isRouted := func(size int) bool {
			mustSucceed(t, ch.Publish("x", "key", false, false, amqp091.Publishing{Headers: amqp091.Table{"size": size}}))
			_, found, err := ch.Get("q", true)
			mustSucceed(t, err)
			return found
		}
		selector := amqp091.Table{"rjms_erlang_selector": `{'>',{'ident',<<"size">>},3}.`}
		mustSucceed(t, ch.QueueBind("q", "other", "x", false, selector))
		if !isRouted(4) || isRouted(3) {
			t.Error("the exchange does not apply the selector")
		}
		mustSucceed(t, ch.QueueUnbind("q", "other", "x", selector))
		if isRouted(4) {
			t.Error("a removed binding matches")
		}
		err = ch.QueueBind("q", "", "x", false, amqp091.Table{"rjms_erlang_selector": "size > 3"})
		if !strings.Contains(fmt.Sprint(err), "cannot parse selector") {
			t.Errorf("a malformed selector got %v", err)
		}
	})
}
