package protocols

import (
	"fmt"
	"strings"
	"testing"

	"warren/node/nodetest"
)

func TestFirehoseNamesConnectionAndChannel(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		n.API("guest").Do(t, "PUT", "/api/vhosts/%2f", `{"tracing":true}`)
		ch := n.Channel()
		for _, queue := range []string{"q", "trace"} {
			_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
			nodetest.MustSucceed(t, err)
		}
		nodetest.MustSucceed(t, ch.QueueBind("trace", "#", "amq.rabbitmq.trace", false, nil))
		nodetest.Publish(t, ch, "q", "fetched")
		nodetest.Publish(t, ch, "q", "delivered")
		_, _, err := ch.Get("q", true)
		nodetest.MustSucceed(t, err)
		deliveries, err := ch.Consume("q", "", true, false, false, false, nil)
		nodetest.MustSucceed(t, err)
		<-deliveries
		copies, err := ch.Consume("trace", "", true, false, false, false, nil)
		nodetest.MustSucceed(t, err)
		for range 4 {
			d := <-copies
			if d.Headers["channel"] != int32(1) || !strings.Contains(fmt.Sprint(d.Headers["connection"]), " -> ") {
				t.Errorf("%s of %s has the headers %v", d.RoutingKey, d.Body, d.Headers)
			}
		}
	})
}
