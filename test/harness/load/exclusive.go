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
	w.runClient(w.publishCtx, "exclusive", node, func(s *Session) error {
		q, err := s.Channel.QueueDeclare("", false, false, true, false, nil)
		if err != nil {
			return fmt.Errorf("declare: %w", err)
		}
		go s.watchCancels(s.Channel.NotifyCancel(make(chan string, 1)))
		deliveries, err := s.Channel.Consume(q.Name, "", true, true, false, false, nil)
		if err != nil {
			return fmt.Errorf("consume: %w", err)
		}
		if err := s.Channel.Confirm(false); err != nil {
			return err
		}
		go s.watchExclusiveReturns(s.Channel.NotifyReturn(make(chan amqp091.Return, 1)))
		return s.runEchoLoop(q.Name, deliveries)
	})
}

// watchExclusiveReturns records a violation if the exclusive queue disappears while its client is connected.
func (s *Session) watchExclusiveReturns(returns <-chan amqp091.Return) {
	for r := range returns {
		if s.serviceGuaranteed() {
			s.w.AddViolation("exclusive queues keep working", "message %s was returned to %s: %d %s", r.MessageId, s, r.ReplyCode, r.ReplyText)
		}
		go s.Close() // reconnect with a new queue; closing blocks unless this loop keeps reading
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
func (s *Session) runEchoLoop(queue string, deliveries <-chan amqp091.Delivery) error {
	var messages []*echoMessage
	tick := time.NewTicker(s.w.scaleInterval(exclusivePeriod))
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
				s.w.AddViolation("exclusive queues keep working", "%s got %s twice", s, d.MessageId)
				continue
			}
			messages[number].received = true
		case <-tick.C:
			switch {
			case s.w.publishCtx.Err() == nil:
				confirm, err := s.Channel.PublishWithDeferredConfirm("", queue, true, false, amqp091.Publishing{MessageId: fmt.Sprint(len(messages))})
				if err != nil {
					return nil // the connection has ended
				}
				messages = append(messages, &echoMessage{sentAt: time.Now(), confirm: confirm})
			case drainDeadline.IsZero():
				drainDeadline = time.Now().Add(exclusiveDrainTimeout)
			default:
				if final := time.Now().After(drainDeadline); !s.checkMissing(messages, final) || final {
					return nil
				}
			}
		}
	}
}

// checkMissing reports whether a message whose delivery is guaranteed has not arrived yet. If final is set,
// it also records a violation.
func (s *Session) checkMissing(messages []*echoMessage, final bool) bool {
	for i, m := range messages {
		// A node that was in a minority for long may have refused messages until it recovered.
		if m.received || !s.serviceGuaranteed() || !s.w.rules.Serves(s.node, m.sentAt.Add(-recoveryTime), time.Now()) {
			continue
		}
		if final {
			s.w.AddViolation("exclusive queues keep working", "%s: message %d of %d never delivered; confirmed: %v", s, i, len(messages), m.confirm.Acked())
		}
		return true
	}
	return false
}
