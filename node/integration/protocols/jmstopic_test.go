package protocols

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

func TestJMSTopicRoutesBySelector(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		ch := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady().Channel()
		nodetest.MustSucceed(t, ch.ExchangeDeclare("x", "x-jms-topic", true, false, false, false, nil))
		_, err := ch.QueueDeclare("q", true, false, false, false, nil)
		nodetest.MustSucceed(t, err)
		isRouted := func(size int) bool {
			nodetest.MustSucceed(t, ch.Publish("x", "key", false, false, amqp091.Publishing{Headers: amqp091.Table{"size": size}}))
			_, found, err := ch.Get("q", true)
			nodetest.MustSucceed(t, err)
			return found
		}
		selector := amqp091.Table{"rjms_erlang_selector": `{'>',{'ident',<<"size">>},3}.`}
		nodetest.MustSucceed(t, ch.QueueBind("q", "other", "x", false, selector))
		if !isRouted(4) || isRouted(3) {
			t.Error("the exchange does not apply the selector")
		}
		nodetest.MustSucceed(t, ch.QueueUnbind("q", "other", "x", selector))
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
	nodetest.RunSimulated(t, func(t *testing.T) {
		ch := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady().Channel()
		for name, durable := range map[string]bool{"durable": true, "exclusive": false} {
			nodetest.MustSucceed(t, ch.ExchangeDeclare(name, "x-jms-topic", true, true, false, false, nil)) // auto-delete
			_, err := ch.QueueDeclare(name, durable, false, !durable, false, nil)
			nodetest.MustSucceed(t, err)
			for _, step := range []struct{ key, size, want string }{{"a", "1", "1"}, {"a", "2", "2"}, {"b", "3", "23"}, {"a", "1", "13"}, {"a", "1", "13"}} {
				selector := amqp091.Table{"rjms_erlang_selector": `{'=',{'ident',<<"size">>},` + step.size + `}.`}
				nodetest.MustSucceed(t, ch.QueueBind(name, step.key, name, false, selector))
				got := ""
				for size := range 4 {
					nodetest.MustSucceed(t, ch.Publish(name, "", false, false, amqp091.Publishing{Headers: amqp091.Table{"size": size}, Body: fmt.Append(nil, size)}))
					d, _, err := ch.Get(name, true)
					nodetest.MustSucceed(t, err)
					got += string(d.Body)
				}
				if got != step.want {
					t.Errorf("the %s queue got %q after %+v", name, got, step)
				}
			}
		}
	})
}
