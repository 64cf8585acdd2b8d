package management

import (
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/diagnosis"
	"warren/node/nodetest"
)

// declareRoute declares an exchange, and a queue of the same name that is bound to it.
func declareRoute(t *testing.T, ch *amqp091.Channel, name, exchangeType, key string, args amqp091.Table) {
	nodetest.MustSucceed(t, ch.ExchangeDeclare(name, exchangeType, true, false, false, false, nil))
	nodetest.DeclareWithArgs(t, ch, name, args)
	nodetest.MustSucceed(t, ch.QueueBind(name, key, name, false, nil))
}

func TestLostRouteNamesItsKeyOnlyToAdministrators(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		declareRoute(t, ch, "shop", "topic", "*.created", nil)
		nodetest.PassTime(t, 3*time.Second)
		nodetest.MustSucceed(t, ch.QueueUnbind("shop", "*.created", "shop", nil))

		publishFor(t, ch, 3, "shop", "page.viewed", "order.created")
		wantLevel(n, diagnosis.Unroutable, "shop", diagnosis.Warning)
		expectEvent(t, n, "order.created")
		if _, body := findingsOf(t, n, "guest"); !strings.Contains(body, "order.created") {
			t.Errorf("the finding lacks the key: %s", body)
		}

		addOperator(t, n, "app", "management", ".*")
		if _, body := findingsOf(t, n, "app"); strings.Contains(body, "order.created") || !strings.Contains(body, "could not route") {
			t.Errorf("a user who is no administrator got %s", body)
		}
	})
}

func TestBurstOfEventsWithoutSubscriberIsNoIncident(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		declareRoute(t, ch, "events", "topic", "user.created", nil)
		publishFor(t, ch, 60, "events", slices.Repeat([]string{"user.created"}, 3)...)
		for range 5 {
			publishFor(t, ch, 15, "events", "user.exported", "user.exported")
			publishFor(t, ch, 1, "events", "user.created")
		}
		wantLevel(n, diagnosis.Unroutable, "events", diagnosis.Notice)
		wantNoIncident(n)
	})
}

func TestSubscriberThatLeavesBesideAQuietQueueIsNoIncident(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		declareRoute(t, ch, "ticks", "topic", "alert", nil)
		dashboard := n.Dial("dashboard")
		own, err := dashboard.Channel()
		nodetest.MustSucceed(t, err)
		q, err := own.QueueDeclare("", false, false, true, false, nil)
		nodetest.MustSucceed(t, err)
		nodetest.MustSucceed(t, own.QueueBind(q.Name, "t", "ticks", false, nil))
		publishFor(t, ch, 50, "ticks", "t", "t")

		nodetest.MustSucceed(t, dashboard.Close())
		publishFor(t, ch, 70, "ticks", "t", "t")
		wantNoIncident(n)
	})
}

func TestRemovedBindingIsRememberedOverARestart(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		declareRoute(t, ch, "inner", "fanout", "", nil)
		nodetest.MustSucceed(t, ch.ExchangeBind("inner", "k", "amq.direct", false, nil))
		nodetest.PassTime(t, 3*time.Second)
		nodetest.MustSucceed(t, ch.QueueUnbind("inner", "", "inner", nil))

		cfg := n.RestartConfig()
		n.Stop()
		n = nodetest.Start(t, cfg).AwaitReady()
		ch = n.Channel()
		publishFor(t, ch, 3, "amq.direct", "unheard")
		wantWarnings(n)

		publishFor(t, ch, 3, "inner", "any")
		publishFor(t, ch, 3, "amq.direct", "k")
		wantWarnings(n, "unroutable amq.direct", "unroutable inner")
	})
}

func TestRemovedBindingThatProvesNothingIsNoIncident(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		const session = "session-0b9e2c44-51aa-4f0e-9c3d-7d1e5a6b8f90"
		invoices := amqp091.Table{"kind": "invoice"}
		for _, queue := range []string{session, "first", "second"} {
			nodetest.Declare(t, ch, queue)
		}
		nodetest.MustSucceed(t, ch.QueueBind(session, "k", "amq.direct", false, nil))
		nodetest.MustSucceed(t, ch.QueueBind("first", "", "amq.headers", false, invoices))
		nodetest.MustSucceed(t, ch.QueueBind("second", "", "amq.headers", false, invoices))
		nodetest.PassTime(t, 3*time.Second)

		for _, queue := range []string{session, "second"} {
			_, err := ch.QueueDelete(queue, false, false, false)
			nodetest.MustSucceed(t, err)
		}
		publishFor(t, ch, 3, "amq.direct", "k")
		publishFor(t, ch, 3, "amq.headers", "")
		wantWarnings(n)
	})
}

func TestQueueThatExpiresIsANoticeAndItsRouteIsLostIfItsNameIsChosen(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		for _, name := range []string{"invoices", "job-e0fe9b"} {
			declareRoute(t, ch, name, "direct", "k", amqp091.Table{"x-expires": 5000})
			publishWithID(t, ch, name, "k", "leftover")
		}
		nodetest.PassTime(t, 10*time.Second)
		wantLevel(n, diagnosis.MessagesLost, "job-e0fe9b", diagnosis.Notice)
		wantNoIncident(n)

		publishFor(t, ch, 3, "invoices", "k")
		publishFor(t, ch, 3, "job-e0fe9b", "k")
		wantWarnings(n, "unroutable invoices")
	})
}

func TestLateReplyToANameOfTheClientsChoiceIsNoIncident(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		_, err := ch.QueueDeclare("answers", true, true, false, false, nil)
		nodetest.MustSucceed(t, err)
		requester := n.Channel()
		nodetest.ConsumeWithPrefetch(t, requester, "answers", 1)
		nodetest.MustSucceed(t, requester.Close())

		for range 10 {
			nodetest.PassTime(t, 500*time.Millisecond)
			publishWithID(t, ch, "", "amq.gen-gone", "plain")
			for _, address := range []string{"answers", "reply-3f2b8c1e9d7a4b6c8e0f1a2b3c4d5e6f"} {
				nodetest.MustSucceed(t, ch.Publish("", address, false, false, amqp091.Publishing{CorrelationId: "1"}))
			}
		}
		wantLevel(n, diagnosis.Unroutable, "amq.default", diagnosis.Notice)
		wantNoIncident(n)
	})
}
