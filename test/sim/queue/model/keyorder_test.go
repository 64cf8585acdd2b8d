package model

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

func TestKeyOrder(t *testing.T) {
	const second = time.Second
	// The messages 0 and 1 have one key, and message 2 has another. Each has a time of delivery and of
	// acknowledgement.
	for name, c := range map[string]struct {
		times [3][2]time.Duration
		want  []Property
	}{
		"another key overtakes":   {[3][2]time.Duration{{1, 5 * second}, {5*second + 1, 6 * second}, {2, second}}, nil},
		"two are unacknowledged":  {[3][2]time.Duration{{1, 5 * second}, {3, 6 * second}, {2, second}}, []Property{Obligation}},
		"the successor is first":  {[3][2]time.Duration{{4, 5}, {1, 3}, {2, second}}, []Property{Order}},
		"another key must wait":   {[3][2]time.Duration{{1, 5 * second}, {5*second + 1, 6 * second}, {5*second + 2, 6 * second}}, []Property{Progress}},
		"a free key is not taken": {[3][2]time.Duration{{1, second}, {5 * second, 6 * second}, {2, second}}, []Property{Progress}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newHistoryBuilder()
			b.declare("q", ops.Table{"x-group-header": ops.GroupHeader})
			for _, key := range []string{"a", "a", "b"} {
				b.publish("q").Groups = key
			}
			consumer := b.consume("q", 0)
			for message, at := range c.times {
				b.deliver(consumer, message, consumer.Start.To+at[0], consumer.Start.To+at[1])
			}
			slices.SortFunc(b.Deliveries, func(x, y *history.Delivery) int { return cmp.Compare(x.At, y.At) })
			if got := b.violations(); !slices.Equal(got, c.want) {
				t.Errorf("violations = %v, want %v", got, c.want)
			}
		})
	}
}
