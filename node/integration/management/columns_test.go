package management

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

// A list computes only what its columns need.
func TestEachColumnOfQueuesIsAsInTheWholeList(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := &rolesFixture{Node: nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()}
		ch := b.Channel()
		nodetest.DeclareFilledQueue(t, ch, "queue", nil, 5, 10)
		nodetest.DeclareFilledQueue(t, ch, "stream", amqp091.Table{"x-queue-type": "stream"}, 5, 10)
		<-nodetest.ConsumeWithPrefetch(t, ch, "queue", 2)
		list := func(columns string) (queues []map[string]any) {
			nodetest.MustSucceed(t, json.Unmarshal([]byte(b.mustSend("GET", "/api/queues?columns="+columns, "")), &queues))
			return queues
		}

		list("") // the leader reads the head of each queue afterwards
		nodetest.PassTime(t, 20*time.Second+100*time.Millisecond)
		for i, whole := range list("") {
			for name, want := range whole {
				if got := list(name)[i][name]; !reflect.DeepEqual(got, want) && name != "oldest_message_age" {
					t.Errorf("%s of %s is %v alone, and %v in the whole list", name, whole["name"], got, want)
				}
			}
		}
	})
}
