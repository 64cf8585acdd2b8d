package changes

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness/client"
	"warren/test/harness/load"
)

const (
	// backlog is how far the publisher stays ahead of the workers, so that each change meets ready messages.
	backlog       = 15
	publishPeriod = 50 * time.Millisecond
)

// ledger records the messages of one queue, which are numbered from 0.
type ledger struct {
	t    *testing.T
	name string
	// isOrdered says that the queue has one consumer at a time. Each message must then first arrive after all earlier ones.
	isOrdered bool

	mu       sync.Mutex
	arrived  []bool // for each message that was sent
	distinct int
	repeated int
}

func (l *ledger) counts() (sent, distinct int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.arrived), l.distinct
}

// takeNumber returns the number of the next message, unless the backlog is complete.
func (l *ledger) takeNumber() (number int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.arrived)-l.distinct >= backlog {
		return 0, false
	}

	l.arrived = append(l.arrived, false)
	return len(l.arrived) - 1, true
}

func (l *ledger) recordArrival(number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if number >= len(l.arrived) {
		l.t.Errorf("%s delivered message %d, which was not sent", l.name, number)
		return
	}
	if l.arrived[number] { // a worker was killed before its acknowledgement
		l.repeated++
		return
	}

	if l.isOrdered && number != l.distinct {
		l.t.Errorf("%s delivered message %d in place of %d", l.name, number, l.distinct)
		l.isOrdered = false // one report is enough
	}
	l.arrived[number] = true
	l.distinct++
}

func (l *ledger) String() string {
	sent, distinct := l.counts()
	return fmt.Sprintf("%s has delivered %d of %d messages", l.name, distinct, sent)
}

// startPublisher keeps up the backlogs on one channel, which must stay open and confirm every message.
func startPublisher(t *testing.T, url string, queues []*queue) (stop func()) {
	ch := client.Channel(t, url)
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	closed := ch.NotifyClose(make(chan *amqp091.Error, 1))

	ctx, cancel := context.WithCancel(t.Context())
	var publisher sync.WaitGroup
	publisher.Go(func() {
		for ; ctx.Err() == nil; load.Pause(ctx, publishPeriod) {
			err := refill(t.Context(), ch, queues)
			if err != nil && t.Context().Err() == nil {
				t.Errorf("the publisher: %v", err)
				break
			}
		}
		if len(closed) > 0 {
			t.Errorf("the publisher's channel was closed: %v", <-closed)
		}
	})
	stop = func() {
		cancel()
		publisher.Wait()
	}
	t.Cleanup(stop)
	return stop
}

func refill(ctx context.Context, ch *amqp091.Channel, queues []*queue) error {
	confirms := map[*amqp091.DeferredConfirmation]string{}
	for _, q := range queues {
		for number, ok := q.takeNumber(); ok; number, ok = q.takeNumber() {
			p := amqp091.Publishing{Body: []byte(strconv.Itoa(number)), DeliveryMode: amqp091.Persistent}
			confirm, err := ch.PublishWithDeferredConfirm("", q.name, false, false, p)
			if err != nil {
				return err
			}
			confirms[confirm] = q.name
		}
	}

	for confirm, name := range confirms {
		if acked, _ := confirm.WaitContext(ctx); !acked {
			return fmt.Errorf("%s did not confirm a message", name)
		}
	}
	return nil
}
