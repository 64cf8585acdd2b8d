package management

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
	"warren/node/nodetest"
)

func TestWaitingMessagesOfTransientQueue(t *testing.T) {
	nodetest.WithAtomicQueue(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareWithArgs(t, ch, "full", amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
		_, err := ch.QueueDeclare("source", false, false, true, false, amqp091.Table{"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "full"})
		nodetest.MustSucceed(t, err)
		nodetest.Publish(t, ch, "source", "m")
		<-time.After(3500 * time.Millisecond)
		messages := admin.Messages{Broker: n.Broker}
		list, err := messages.ListWaiting(t.Context(), "/")
		if err != nil || fmt.Sprint(list) != "{[{source dead_letters [full] 1 3}] }" {
			t.Errorf("list = %v (%v)", list, err)
		}
		caller := api.Caller{Command: true, User: mq.User{Tags: []string{"administrator"}}}
		dropped, err := messages.DropWaiting(t.Context(), caller, "/", []*meta.Queue{n.Broker.View().Queue("/", "full")})
		if dropped != 1 || err != nil {
			t.Errorf("dropped %d (%v), want 1", dropped, err)
		}
	})
}

func TestWaitingMessagesNameUnavailableGroups(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		_, nodes := nodetest.StartOnOwnHosts(t, 3)
		nodes[1].Kill()
		nodes[2].Kill()
		<-time.After(5 * time.Second)
		list, err := admin.Messages{Broker: nodes[0].Broker}.ListWaiting(t.Context(), "/")
		if err != nil || !strings.Contains(list.Warning, "group 1 is unavailable") {
			t.Errorf("list = %v (%v)", list, err)
		}
	})
}
