package demo

import (
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
)

// The exchanges. deadLetters is also the name of a queue.
const (
	orders        = "orders"
	clicks        = "clicks"
	catalog       = "catalog"
	notifications = "notifications"
	deadLetters   = "dead-letters"
)

const (
	queueLengthMax = 10_000
	deadLettersMax = 1000
	smsTTL         = 2 * time.Second
)

var exchanges = []struct{ name, kind string }{
	{orders, amqp.ExchangeTopic},
	{clicks, amqp.ExchangeTopic},
	{catalog, amqp.ExchangeFanout},
	{notifications, amqp.ExchangeFanout},
	{deadLetters, amqp.ExchangeFanout},
}

var queues = []struct {
	name, exchange, key string
	arguments           amqp.Table
}{
	{"payments", orders, "order.created.*", nil},
	{"fraud-checks", orders, "order.created.*", nil},
	{"inventory", orders, "order.created.*", nil},
	{"invoices", orders, "order.paid.*", nil},
	{"shipping.eu", orders, "order.paid.eu", nil},
	{"shipping.us", orders, "order.paid.us", nil},
	{"emails", notifications, "", nil},
	{"sms", notifications, "", amqp.Table{"x-message-ttl": smsTTL.Milliseconds()}},
	{"analytics", clicks, "#", nil},
	{"search-index", catalog, "", nil},
	{"price-cache", catalog, "", nil},
	{deadLetters, deadLetters, "", nil},
}

// policies limit the length of every queue, so that the demo can run indefinitely.
func policies() []api.Request {
	policy := func(name, pattern, priority, definition string) api.Request {
		return api.Request{
			Verb: "set_policy", VHost: VHost, Args: []string{name, pattern, definition},
			Options: map[string]string{"apply-to": "queues", "priority": priority},
		}
	}
	return []api.Request{
		policy("shop", ".*", "0", fmt.Sprintf(`{"max-length": %d, "dead-letter-exchange": %q}`, queueLengthMax, deadLetters)),
		policy("dead-letters", "^"+deadLetters+"$", "1", fmt.Sprintf(`{"max-length": %d}`, deadLettersMax)),
	}
}

// declareTopology creates the exchanges, queues and bindings that are missing.
func declareTopology(conn *amqp.Connection) error {
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	defer ch.Close()
	for _, x := range exchanges {
		if err := ch.ExchangeDeclare(x.name, x.kind, true, false, false, false, nil); err != nil {
			return fmt.Errorf("declare exchange %s: %w", x.name, err)
		}
	}
	for _, q := range queues {
		if _, err := ch.QueueDeclare(q.name, true, false, false, false, q.arguments); err != nil {
			return fmt.Errorf("declare queue %s: %w", q.name, err)
		}
		if err := ch.QueueBind(q.name, q.key, q.exchange, false, nil); err != nil {
			return fmt.Errorf("bind queue %s: %w", q.name, err)
		}
	}
	return ch.ExchangeBind(notifications, "order.paid.*", orders, false, nil)
}
