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

func TestJMSTopicKeepsTheLatestSelectorOfEachKey(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		ch := start(t, singleNodeConfig(t, "one")).awaitReady().channel()
		for name, durable := range map[string]bool{"durable": true, "exclusive": false} {
			mustSucceed(t, ch.ExchangeDeclare(name, "x-jms-topic", true, true, false, false, nil)) // auto-delete
			_, err := ch.QueueDeclare(name, durable, false, !durable, false, nil)
			mustSucceed(t, err)
			for _, step := range []struct{ key, size, want string }{{"a", "1", "1"}, {"a", "2", "2"}, {"b", "3", "23"}, {"a", "1", "13"}, {"a", "1", "13"}} {
				selector := amqp091.Table{"rjms_erlang_selector": `{'=',{'ident',<<"size">>},` + step.size + `}.`}
				mustSucceed(t, ch.QueueBind(name, step.key, name, false, selector))
				got := ""
				for size := range 4 {
					mustSucceed(t, ch.Publish(name, "", false, false, amqp091.Publishing{Headers: amqp091.Table{"size": size}, Body: fmt.Append(nil, size)}))
					d, _, err := ch.Get(name, true)
					mustSucceed(t, err)
					got += string(d.Body)
				}
				if got != step.want {
					t.Errorf("the %s queue got %q after %+v", name, got, step)
				}
			}
		}
	})
}
