package ctl

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"
)

// checkTail tails an exchange of a running node while a client publishes to it.
func checkTail(t *testing.T, dir string, ch *amqp091.Channel) {
	for _, s := range []ctlStep{
		{"tail", 64, "Error:\nGive either a queue or --exchange"},
		{"tail none", 65, "Error:\nQueue 'none' does not exist in vhost '/'"},
		{"tail --exchange amq.direct --count 0", 64, "Error:\n--count must be 1 or more"},
	} {
		s.check(t, dir)
	}
	var publisher sync.WaitGroup
	stop := make(chan struct{})
	defer publisher.Wait()
	defer close(stop)
	publisher.Go(func() {
		for i := 0; ch.Publish("amq.direct", []string{"a.new", "a.paid"}[i%2], false, false, amqp091.Publishing{Body: []byte("x")}) == nil; i++ {
			select {
			case <-stop:
				return
			case <-time.After(10 * time.Millisecond):
			}
		}
	})
	out, exit, errText := runCtl(t, "", "--data-dir", dir, "tail", "-q", "--exchange", "amq.direct", "--routing-key", "*.paid", "--count", "2")
	if exit != 0 || strings.Count(out, "\n") != 2 || strings.Count(out, "\tunroutable\tamq.direct\ta.paid\tx\n") != 2 {
		t.Errorf("tail: exit %d, %q, %s", exit, out, errText)
	}
}
