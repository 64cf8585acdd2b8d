package growth

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/test/harness"
	"warren/test/harness/client"
	"warren/test/harness/load"
)

const (
	bodyBytes      = 16 << 10
	confirmWindow  = 64 // unconfirmed messages per publisher
	baselineTime   = 10 * time.Second
	maxReplaceTime = 5 * time.Minute // for a node that holds 1 GiB
)

// TestLostNodeReplicasReplaced kills one of four nodes, which holds MIB mebibytes of messages. It measures
// the time until all replicas are replaced, and the confirm rate during that time.
func TestLostNodeReplicasReplaced(t *testing.T) {
	mib, err := strconv.Atoi(os.Getenv("MIB"))
	if err != nil {
		mib = 64
	}
	t.Setenv("WARREN_MOVE_REPLICAS_AFTER", "0s")
	c := harness.Start(t, 4)
	pubs := publishers{t: t, body: make([]byte, bodyBytes)}
	// Each of the four nodes holds three quarters of the messages.
	pubs.publishBacklog(c.URLs()[:3], mib<<20/bodyBytes*4/3)
	pubs.start(c.URLs()[:3])
	load.Pause(t.Context(), baselineTime)
	rateBefore := pubs.measureRate(baselineTime)
	c.Node(4).Kill()
	start, confirmedBefore := time.Now(), pubs.confirmed.Load()
	harness.Await(t, "the node is reported down", func() bool {
		st, err := c.Status(1)
		return err == nil && slices.ContainsFunc(st.Members, func(m api.Member) bool { return !m.Alive })
	}, nil)
	if out, err := c.Node(1).Ctl("--timeout", "600", "await_online_quorum_plus_one"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	elapsed := time.Since(start)
	rateDuring := float64(pubs.confirmed.Load()-confirmedBefore) / elapsed.Seconds()
	pubs.stop()
	t.Logf("%d MiB on the lost node: replaced after %v; confirm rate %.0f msg/s before and %.0f msg/s during the replacement", mib, elapsed.Round(time.Second), rateBefore, rateDuring)
	if elapsed > maxReplaceTime {
		t.Errorf("replacement took longer than %v", maxReplaceTime)
	}
}

// publishers is a set of publishers, one per queue, that send as fast as confirms allow.
type publishers struct {
	t         *testing.T
	body      []byte
	confirmed atomic.Int64
	stopped   atomic.Bool
	wg        sync.WaitGroup
}

func (p *publishers) openChannel(url, queue string) *amqp091.Channel {
	p.t.Helper()
	ch := client.Channel(p.t, url)
	// Spread the queues over all groups.
	if _, err := ch.QueueDeclare(queue, true, false, false, false, amqp091.Table{"x-queue-leader-locator": "balanced"}); err != nil {
		p.t.Fatal(err)
	}
	if err := ch.Confirm(false); err != nil {
		p.t.Fatal(err)
	}
	return ch
}

// publish sends messages while shouldContinue returns true, and waits for all confirms.
func (p *publishers) publish(ch *amqp091.Channel, queue string, shouldContinue func(sent int) bool) {
	pending := make(chan *amqp091.DeferredConfirmation, confirmWindow)
	var confirms sync.WaitGroup
	confirms.Go(func() {
		for d := range pending {
			if !d.Wait() {
				p.t.Errorf("a message to %s was refused", queue)
			}
			p.confirmed.Add(1)
		}
	})
	for sent := 0; shouldContinue(sent); sent++ {
		d, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: p.body})
		if err != nil {
			p.t.Errorf("publish to %s: %v", queue, err)
			break
		}
		pending <- d
	}
	close(pending)
	confirms.Wait()
}

const queuesPerNode = 4

func (p *publishers) publishBacklog(urls []string, messages int) {
	p.t.Helper()
	perQueue := messages / len(urls) / queuesPerNode
	var wg sync.WaitGroup
	for i := range len(urls) * queuesPerNode {
		queue := fmt.Sprint("full.", i)
		ch := p.openChannel(urls[i%len(urls)], queue)
		wg.Go(func() { p.publish(ch, queue, func(sent int) bool { return sent < perQueue }) })
	}
	wg.Wait()
}

func (p *publishers) start(urls []string) {
	p.t.Helper()
	for i, url := range urls {
		queue := fmt.Sprint("busy.", i)
		ch := p.openChannel(url, queue)
		consumer := p.openChannel(url, queue)
		deliveries, err := consumer.Consume(queue, "", true, false, false, false, nil)
		if err != nil {
			p.t.Fatal(err)
		}
		go func() { // ends with its connection
			for range deliveries {
			}
		}()
		p.wg.Go(func() { p.publish(ch, queue, func(int) bool { return !p.stopped.Load() }) })
	}
}

func (p *publishers) measureRate(duration time.Duration) float64 {
	before := p.confirmed.Load()
	load.Pause(p.t.Context(), duration)
	return float64(p.confirmed.Load()-before) / duration.Seconds()
}

func (p *publishers) stop() {
	p.stopped.Store(true)
	p.wg.Wait()
}
