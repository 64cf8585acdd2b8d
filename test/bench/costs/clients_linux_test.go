package costs

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/amqp/client"
	"warren/cluster/await"
	"warren/internal/testwait"
	"warren/mq"
)

const (
	// A slice runs for 1/leadDivisor of its time before it is measured.
	leadDivisor = 5
	prefetch    = 256
	// acksMax is the most deliveries that a consumer acknowledges at once.
	acksMax = 16
)

// persistent holds the encoded properties of a message with delivery mode 2.
var persistent = []byte{0x10, 0, 2}

// clientSet holds the clients of one load on one cluster. They stay connected between slices.
type clientSet struct {
	t          *testing.T
	load       load
	cluster    *cluster
	publishers []*publisher
	epoch      time.Time

	unconsumed           atomic.Int64
	confirms, deliveries latencies
}

type publisher struct {
	ch     *client.Channel
	queue  string
	window chan struct{}  // has an element for each unconfirmed message
	sentAt chan time.Time // their send times
}

func connectClients(t *testing.T, c *cluster, l load) *clientSet {
	s := &clientSet{t: t, load: l, cluster: c, epoch: time.Now()}
	var readers sync.WaitGroup
	t.Cleanup(readers.Wait)
	for i := range l.queues {
		p := &publisher{
			ch:     c.openChannel(t, i),
			queue:  fmt.Sprint(l.name, "-", i),
			window: make(chan struct{}, l.window),
			sentAt: make(chan time.Time, l.window),
		}
		_, err := p.ch.Change(t.Context(), mq.QueueDeclare{Name: p.queue, Durable: true, Args: l.args})
		must(t, err)
		t.Cleanup(func() { // otherwise it would affect the placement of the next load's queues
			_, err := p.ch.Change(context.Background(), mq.QueueDelete{Name: p.queue})
			must(t, err)
		})
		must(t, p.ch.SelectConfirms(t.Context()))
		consumerNode := i
		if l.scattered {
			consumerNode++
		}
		consumer := c.openChannel(t, consumerNode)
		must(t, consumer.Consume(t.Context(), "", mq.ConsumeSpec{Queue: p.queue, Prefetch: prefetch}))
		readers.Go(func() { s.readConfirms(p) })
		readers.Go(func() { s.consume(consumer) })
		s.publishers = append(s.publishers, p)
	}
	return s
}

// runSlice measures the load while it runs, so that postponed work counts too. Slices with the same seed have the same
// arrival times.
func (s *clientSet) runSlice(seed uint64, d time.Duration) sample {
	ctx, stop := context.WithCancel(s.t.Context())
	var publishers sync.WaitGroup
	for i, p := range s.publishers {
		publishers.Go(func() { s.publish(ctx, p, rand.New(rand.NewPCG(seed, uint64(i)))) })
	}
	await.For(s.t.Context(), d/leadDivisor+s.load.interval/2)
	s.confirms.take()
	s.deliveries.take()
	before := s.cluster.readUsage()
	await.For(s.t.Context(), d)
	confirms, deliveries, after := s.confirms.take(), s.deliveries.take(), s.cluster.readUsage()
	stop()
	publishers.Wait()
	testwait.For(s.t, "all messages to be consumed", func() bool { return s.unconsumed.Load() == 0 })
	return newSample(before, after, confirms, deliveries)
}

func (s *clientSet) publish(ctx context.Context, p *publisher, random *rand.Rand) {
	for due := time.Now(); ; {
		interval := s.load.interval
		if s.load.scattered {
			interval = time.Duration(random.ExpFloat64() * float64(interval))
		}
		due = due.Add(interval)
		if interval > 0 && !await.For(ctx, time.Until(due)) {
			return
		}
		if !p.takePlace(ctx) {
			return
		}
		content := mq.NewContent("", p.queue, persistent, s.load.size)
		content = binary.BigEndian.AppendUint64(content, uint64(time.Since(s.epoch)))
		content = append(content, make([]byte, s.load.size-8)...)
		s.unconsumed.Add(1)
		_, err := p.ch.Publish(s.t.Context(), client.Publishing{Content: content})
		if err != nil {
			s.t.Error(err)
			return
		}
	}
}

// takePlace waits until the window has room for a message, and records its send time.
func (p *publisher) takePlace(ctx context.Context) bool {
	select {
	case p.window <- struct{}{}:
		p.sentAt <- time.Now()
		return true
	case <-ctx.Done():
		return false
	}
}

func (s *clientSet) readConfirms(p *publisher) {
	var confirmed uint64
	for awaitItems(s.t.Context(), p.ch.Confirms) {
		for _, c := range p.ch.Confirms.Take(s.load.window) {
			if c.Outcome != mq.Confirmed {
				s.t.Errorf("message %d of %s has the outcome %v", c.Seq, p.queue, c.Outcome)
			}
			for ; confirmed < c.Seq; confirmed++ { // one queue confirms in order
				s.confirms.add(time.Since(<-p.sentAt))
				<-p.window
			}
		}
	}
}

func (s *clientSet) consume(ch *client.Channel) {
	for awaitItems(s.t.Context(), ch.Deliveries) {
		batch := ch.Deliveries.Take(acksMax)
		for i := range batch {
			sentAt := time.Duration(binary.BigEndian.Uint64(batch[i].Content.Body()))
			s.deliveries.add(time.Since(s.epoch) - sentAt)
			batch[i].Lease.Release()
		}
		if len(batch) > 0 {
			ch.Ack(batch[len(batch)-1].Tag, true)
		}
		s.unconsumed.Add(-int64(len(batch)))
	}
}

func awaitItems[T any](ctx context.Context, inbox *client.Inbox[T]) bool {
	select {
	case <-inbox.Ready():
		return true
	case <-ctx.Done():
		return false
	}
}

// latencies collects durations from several goroutines.
type latencies struct {
	mu  sync.Mutex
	all []time.Duration
}

func (l *latencies) add(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, d)
}

func (l *latencies) take() []time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.all
	l.all = nil
	return all
}
