package load

import (
	"fmt"
	"strconv"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	exclusivePeriod       = 200 * time.Millisecond
	exclusiveDrainTimeout = 15 * time.Second // for messages in flight at the end
)

// runExclusiveClient declares an exclusive queue at a node, and publishes to and consumes from it.
func (w *Workload) runExclusiveClient(node int) {
	w.runClient(w.publishCtx, "exclusive", node, func(g *Session) error {
		q, err := g.Channel.QueueDeclare("", false, false, true, false, nil)
		if err != nil {
			return fmt.Errorf("declare: %w", err)
		}
		go g.watchCancels(g.Channel.NotifyCancel(make(chan string, 1)))
		deliveries, err := g.Channel.Consume(q.Name, "", true, true, false, false, nil)
		if err != nil {
			return fmt.Errorf("consume: %w", err)
		}
		if err := g.Channel.Confirm(false); err != nil {
			return err
		}
		go g.watchExclusiveReturns(g.Channel.NotifyReturn(make(chan amqp091.Return, 1)))
		return g.runEchoLoop(q.Name, deliveries)
	})
}

// watchExclusiveReturns records a violation if the exclusive queue disappears while its client is connected.
func (g *Session) watchExclusiveReturns(returns <-chan amqp091.Return) {
	for r := range returns {
		if g.serviceGuaranteed() {
			g.w.AddViolation("exclusive queues keep working", "message %s was returned to %s: %d %s", r.MessageId, g, r.ReplyCode, r.ReplyText)
		}
		go g.Close() // reconnect with a new queue; closing blocks unless this loop keeps reading
	}
}

// recoveryTime is how long a node may take to serve clients again after its links are restored.
const recoveryTime = 2 * time.Second

// echoMessage is a message published to an exclusive queue.
type echoMessage struct {
	sentAt   time.Time
	confirm  *amqp091.DeferredConfirmation
	received bool
}

// runEchoLoop publishes to the queue and expects each message back exactly once.
func (g *Session) runEchoLoop(queue string, deliveries <-chan amqp091.Delivery) error {
	var messages []*echoMessage
	tick := time.NewTicker(g.w.scaleInterval(exclusivePeriod))
	defer tick.Stop()
	var drainDeadline time.Time
	for {
		select {
		case d, ok := <-deliveries:
			if !ok {
				return nil
			}
			number, err := strconv.Atoi(d.MessageId)
			if err != nil || messages[number].received {
				g.w.AddViolation("exclusive queues keep working", "%s got %s twice", g, d.MessageId)
				continue
			}
			messages[number].received = true
		case <-tick.C:
			switch {
			case g.w.publishCtx.Err() == nil:
				confirm, err := g.Channel.PublishWithDeferredConfirm("", queue, true, false, amqp091.Publishing{MessageId: fmt.Sprint(len(messages))})
				if err != nil {
					return nil // the connection has ended
				}
				messages = append(messages, &echoMessage{sentAt: time.Now(), confirm: confirm})
			case drainDeadline.IsZero():
				drainDeadline = time.Now().Add(exclusiveDrainTimeout)
			default:
				if final := time.Now().After(drainDeadline); !g.checkMissing(messages, final) || final {
					return nil
				}
			}
		}
	}
}

// checkMissing reports whether a message whose delivery is guaranteed has not arrived yet. If final is set,
// it also records a violation.
func (g *Session) checkMissing(messages []*echoMessage, final bool) bool {
	for i, m := range messages {
		// A node that was in a minority for long may have refused messages until it recovered.
		if m.received || !g.serviceGuaranteed() || !g.w.rules.Serves(g.node, m.sentAt.Add(-recoveryTime), time.Now()) {
			continue
		}
		if final {
			g.w.AddViolation("exclusive queues keep working", "%s: message %d of %d never delivered; confirmed: %v", g, i, len(messages), m.confirm.Acked())
		}
		return true
	}
	return false
}
