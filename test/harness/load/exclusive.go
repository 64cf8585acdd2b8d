package load

import (
	"fmt"
	"strconv"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	exclusivePeriod = 200 * time.Millisecond
	exclusiveLast   = 15 * time.Second // for what is under way at the end
)

// exclusively keeps an exclusive queue at a node, and publishes to it from there.
func (w *World) exclusively(node int) {
	w.visit(w.publishing, "exclusive", node, func(g *Guest) error {
		q, err := g.Channel.QueueDeclare("", false, false, true, false, nil)
		if err != nil {
			return fmt.Errorf("declare: %w", err)
		}
		go g.hearCancels(g.Channel.NotifyCancel(make(chan string, 1)))
		deliveries, err := g.Channel.Consume(q.Name, "", true, true, false, false, nil)
		if err != nil {
			return fmt.Errorf("consume: %w", err)
		}
		if err := g.Channel.Confirm(false); err != nil {
			return err
		}
		go g.hearEnd(g.Channel.NotifyReturn(make(chan amqp091.Return, 1)))
		return g.echo(q.Name, deliveries)
	})
}

// hearEnd notes it when the queue has gone under its client.
func (g *Guest) hearEnd(returns <-chan amqp091.Return) {
	for r := range returns {
		if g.promised() {
			g.w.Breach("exclusive queues live on", "message %s was returned to %s: %d %s", r.MessageId, g, r.ReplyCode, r.ReplyText)
		}
		go g.Leave() // and comes back with another queue; the client ends only if somebody reads here meanwhile
	}
}

// backBy is how long a node may take, once its links are whole, to serve its clients again.
const backBy = 2 * time.Second

// letter is a message to an exclusive queue.
type letter struct {
	sent    time.Time
	confirm *amqp091.DeferredConfirmation
	came    bool
}

// echo sends to the queue what is to come out of it again.
func (g *Guest) echo(queue string, deliveries <-chan amqp091.Delivery) error {
	var letters []*letter
	tick := time.NewTicker(g.w.slow(exclusivePeriod))
	defer tick.Stop()
	var end time.Time
	for {
		select {
		case d, ok := <-deliveries:
			if !ok {
				return nil
			}
			number, err := strconv.Atoi(d.MessageId)
			if err != nil || letters[number].came {
				g.w.Breach("exclusive queues live on", "%s got %s twice", g, d.MessageId)
				continue
			}
			letters[number].came = true
		case <-tick.C:
			switch {
			case g.w.publishing.Err() == nil:
				confirm, err := g.Channel.PublishWithDeferredConfirm("", queue, true, false, amqp091.Publishing{MessageId: fmt.Sprint(len(letters))})
				if err != nil {
					return nil // the connection has ended
				}
				letters = append(letters, &letter{sent: time.Now(), confirm: confirm})
			case end.IsZero():
				end = time.Now().Add(exclusiveLast)
			default:
				if last := time.Now().After(end); !g.miss(letters, last) || last {
					return nil
				}
			}
		}
	}
}

// miss tells whether something is missing that was promised. In the end it is a breach.
func (g *Guest) miss(letters []*letter, last bool) bool {
	for i, m := range letters {
		// A node that was in a minority for long may have refused what was sent then, and until it was back.
		if m.came || !g.promised() || !g.w.rules.Serves(g.node, m.sent.Add(-backBy), time.Now()) {
			continue
		}
		if last {
			g.w.Breach("exclusive queues live on", "%s: message %d of %d never came; confirmed: %v", g, i, len(letters), m.confirm.Acked())
		}
		return true
	}
	return false
}
