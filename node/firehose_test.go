package node

import (
	"fmt"
	"strings"
	"testing"
)

func TestFirehoseNamesConnectionAndChannel(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		n.api("guest").Do(t, "PUT", "/api/vhosts/%2f", `{"tracing":true}`)
		ch := n.channel()
		for _, queue := range []string{"q", "trace"} {
			_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
			mustSucceed(t, err)
		}
		mustSucceed(t, ch.QueueBind("trace", "#", "amq.rabbitmq.trace", false, nil))
		publish(t, ch, "q", "fetched")
		publish(t, ch, "q", "delivered")
		_, _, err := ch.Get("q", true)
		mustSucceed(t, err)
		deliveries, err := ch.Consume("q", "", true, false, false, false, nil)
		mustSucceed(t, err)
		<-deliveries
		copies, err := ch.Consume("trace", "", true, false, false, false, nil)
		mustSucceed(t, err)
		for range 4 {
			d := <-copies
			if d.Headers["channel"] != int32(1) || !strings.Contains(fmt.Sprint(d.Headers["connection"]), " -> ") {
				t.Errorf("%s of %s has the headers %v", d.RoutingKey, d.Body, d.Headers)
			}
		}
	})
}
