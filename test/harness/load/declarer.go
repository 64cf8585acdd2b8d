package load

import (
	"fmt"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const declarePeriod = time.Second

// declareLoop declares durable queues at a node, and checks that each is immediately visible at a random
// node.
func (w *Workload) declareLoop(node int) {
	rnd := w.newRand("declare", node)
	number := 0
	w.runClient(w.publishCtx, "declare", node, func(s *Session) error {
		for w.publishCtx.Err() == nil {
			number++
			name := fmt.Sprintf("%sdeclared.%d.%d", w.Prefix, node, number)
			if _, err := s.Channel.QueueDeclare(name, true, false, false, false, nil); err != nil {
				return fmt.Errorf("declare: %w", err)
			}
			declaredAt := time.Now()
			w.Mu.Lock()
			w.DeclaredQueues = append(w.DeclaredQueues, name)
			w.Mu.Unlock()
			w.checkVisible(name, node, 1+rnd.IntN(len(w.urls)), declaredAt)
			period := w.scaleInterval(declarePeriod)
			Pause(w.publishCtx, period*7/10+time.Duration(rnd.Int64N(int64(period*8/10))))
		}
		return nil
	})
}

// checkVisible verifies that a newly declared queue exists at node.
func (w *Workload) checkVisible(name string, declarer, node int, declaredAt time.Time) {
	s, err := w.OpenSession(node, "look")
	if err != nil {
		return
	}
	defer s.Close()
	_, err = s.Channel.QueueDeclarePassive(name, true, false, false, false, nil)
	if replyCode(err) == amqp091.NotFound {
		now := time.Now()
		w.AddViolation("declared queues are visible", "%s was declared at node%d at %s, and is not found at node%d (%s): %v",
			name, declarer, FormatTime(declaredAt), node, w.rules.Describe(node, now.Add(-time.Second), now), err)
	}
}

// CheckDeclared verifies that every successfully declared queue still exists.
func (w *Workload) CheckDeclared() {
	var s *Session
	for _, name := range w.DeclaredQueues {
		if s == nil || !s.isOpen() { // a failed passive declare closes the channel
			var err error
			if s, err = w.OpenSession(1, "look"); err != nil {
				w.t.Errorf("check declared queues: %v", err)
				return
			}
			defer s.Close()
		}
		if _, err := s.Channel.QueueDeclarePassive(name, true, false, false, false, nil); err != nil {
			w.AddViolation("declared queues are durable", "%s: %v", name, err)
		}
	}
}
