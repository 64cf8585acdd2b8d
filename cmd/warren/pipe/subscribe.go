package pipe

import (
	"context"
	"fmt"

	"warren/amqp/client"
	"warren/mq"
)

// defaultBindingKeys match all messages of a topic exchange, and those without a key of a direct exchange. AMQP does
// not tell a client the type of an exchange.
var defaultBindingKeys = []string{"#", ""}

// subscribe binds a new queue to an exchange, and returns its name. The queue is exclusive, so the broker deletes it
// even if this process is killed.
func subscribe(ctx context.Context, conn *client.Conn, exchange string, keys []string) (string, error) {
	ch, err := conn.Channel(ctx)
	if err != nil {
		return "", err
	}
	declared, err := ch.Change(ctx, mq.QueueDeclare{Exclusive: true})
	if err != nil {
		return "", fmt.Errorf("cannot declare a temporary queue: %w", err)
	}
	if len(keys) == 0 {
		keys = defaultBindingKeys
	}
	for _, key := range keys {
		if _, err := ch.Change(ctx, mq.QueueBind{Queue: declared.Queue, Exchange: exchange, RoutingKey: key}); err != nil {
			return "", fmt.Errorf("cannot subscribe with the key %q: %w", key, err)
		}
	}
	return declared.Queue, ch.Close(ctx)
}
