package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
	"warren/node/admin"
)

func TestWaitingMessagesOfTransientQueue(t *testing.T) {
	withAtomicQueue(t, func(t *testing.T, n *testNode, ch *amqp091.Channel) {
		declareWithArgs(t, ch, "full", amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
		_, err := ch.QueueDeclare("source", false, false, true, false, amqp091.Table{"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "full"})
		mustSucceed(t, err)
		publish(t, ch, "source", "m")
		<-time.After(3500 * time.Millisecond)
		messages := admin.Messages{Broker: n.broker}
		list, err := messages.ListWaiting(t.Context(), "/")
		if err != nil || fmt.Sprint(list) != "{[{source dead_letters [full] 1 3}] }" {
			t.Errorf("list = %v (%v)", list, err)
		}
		caller := api.Caller{Command: true, User: mq.User{Tags: []string{"administrator"}}}
		dropped, err := messages.DropWaiting(t.Context(), caller, "/", []*meta.Queue{n.broker.View().Queue("/", "full")})
		if dropped != 1 || err != nil {
			t.Errorf("dropped %d (%v), want 1", dropped, err)
		}
	})
}

func TestWaitingMessagesNameUnavailableGroups(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		_, nodes := startOnOwnHosts(t, 3)
		await(t, "the feature level", func() bool { return nodes[0].broker.View().Level() == meta.LevelNewest })
		nodes[1].kill()
		nodes[2].kill()
		<-time.After(5 * time.Second)
		list, err := admin.Messages{Broker: nodes[0].broker}.ListWaiting(t.Context(), "/")
		if err != nil || !strings.Contains(list.Warning, "group 1 is unavailable") {
			t.Errorf("list = %v (%v)", list, err)
		}
	})
}
