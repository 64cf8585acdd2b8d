//go:build unix

package scale

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

const subscribersEnv = "SUBSCRIBERS"

// bindExclusive declares an exclusive queue and binds it, as a subscriber or an RPC client does.
func bindExclusive(ch *amqp091.Channel) (queue string, _ error) {
	q, err := ch.QueueDeclare("", false, false, true, false, nil)
	if err != nil {
		return "", err
	}
	return q.Name, ch.QueueBind(q.Name, "key", "amq.topic", false, nil)
}

func TestShortLivedSubscribers(t *testing.T) {
	c := startCluster(t)
	m, duration := newMeter(t, c), loadTime(t)
	for _, clients := range []int{1, 8} {
		for node, url := range c.URLs() {
			var count atomic.Int64
			var wg sync.WaitGroup
			end := time.Now().Add(duration / nodes)
			for range clients {
				ch := openChannel(t, url)
				wg.Go(func() {
					for ; time.Now().Before(end); count.Add(1) {
						queue, err := bindExclusive(ch)
						if err == nil {
							_, err = ch.QueueDelete(queue, false, false, false)
						}
						if err != nil {
							t.Error(err)
							return
						}
					}
				})
			}
			wg.Wait()
			m.logf("%d clients of node %d: %.0f queues declared, bound and deleted per second", clients, node+1, float64(count.Load())/(duration/nodes).Seconds())
		}
	}
}

func subscribe(url string) (*amqp091.Connection, error) {
	conn, err := amqp091.DialConfig(url, amqp091.Config{Heartbeat: time.Minute, Locale: "en_US", Dial: amqp091.DefaultDial(time.Minute)})
	if err != nil {
		return nil, err
	}
	var queue string
	ch, err := conn.Channel()
	if err == nil {
		queue, err = bindExclusive(ch)
	}
	if err == nil {
		_, err = ch.Consume(queue, "", true, true, false, false, nil)
	}
	return conn, err
}

// reconnect closes the subscribers' connections and subscribes again, up to 1000 concurrently.
func reconnect(urls []string, subscribers []*amqp091.Connection) error {
	var wg sync.WaitGroup
	errs := make([]error, min(1000, len(subscribers)))
	for worker := range errs {
		wg.Go(func() {
			for i := worker; i < len(subscribers) && errs[worker] == nil; i += len(errs) {
				if subscribers[i] != nil {
					subscribers[i].Close()
				}
				subscribers[i], errs[worker] = subscribe(urls[i%len(urls)])
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// messagesReceived returns the number of messages that node 1 has received, or 0 if it does not respond.
func messagesReceived(c *harness.Cluster) float64 {
	count, _ := c.Metric(1, "rabbitmq_global_messages_received_total")
	return count
}

func TestSubscriberStorm(t *testing.T) {
	if os.Getenv(subscribersEnv) == "" {
		t.Skip("run make bench NAME=churn")
	}
	c := startCluster(t)
	m, bench, subscribers := newMeter(t, c), c.Node(1).Exe(), make([]*amqp091.Connection, envInt(subscribersEnv, 1))
	if err := reconnect(c.URLs(), subscribers); err != nil {
		t.Fatal(err)
	}
	for _, s := range selectScenarios(t, "rate3000,one") {
		baseline := runBench(t, c, bench, s, loadTime(t))
		var elapsed time.Duration
		done, before := make(chan error, 1), messagesReceived(c)
		go func() {
			for tick := time.Tick(10 * time.Millisecond); messagesReceived(c) <= before && t.Context().Err() == nil; {
				<-tick // let the publisher connect before the subscribers reconnect
			}
			start := time.Now()
			err := reconnect(c.URLs(), subscribers)
			elapsed = time.Since(start)
			done <- err
		}()
		storm := runBench(t, c, bench, s, loadTime(t))
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		m.logf("%s: %d subscribers reconnected in %v; confirm p50 %.1f ms, before %.1f; p99 %.1f ms, before %.1f", s.name, len(subscribers),
			elapsed.Round(100*time.Millisecond), storm.ConfirmMs.P50, baseline.ConfirmMs.P50, storm.ConfirmMs.P99, baseline.ConfirmMs.P99)
		ratio := float64(storm.Consumed) / storm.Seconds / (float64(baseline.Consumed) / baseline.Seconds)
		m.logf("%s: %.2f of the rate remains during the storm", s.name, ratio)
	}
}
