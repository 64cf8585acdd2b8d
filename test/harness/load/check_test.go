package load

import (
	"slices"
	"testing"
	"time"
)

// at returns the test time at ms milliseconds.
func at(ms int) time.Time { return time.UnixMilli(int64(ms)) }

// delivered returns a delivery that was acknowledged immediately.
func delivered(consumer string, ms int) *Delivery {
	return &Delivery{At: at(ms), Consumer: consumer, Acked: at(ms)}
}

// redelivered is like delivered, with the redelivered flag set.
func redelivered(consumer string, ms int) *Delivery {
	d := delivered(consumer, ms)
	d.Redelivered = true
	return d
}

// fetched is like delivered, for basic.get.
func fetched(consumer string, ms int) *Delivery {
	d := delivered(consumer, ms)
	d.Requested = at(ms - 1)
	return d
}

func TestCheckDetectsViolations(t *testing.T) {
	flows := []Flow{{Queue: "q"}, {Queue: "single", Args: map[string]any{"x-single-active-consumer": true}}}
	sent := func(m Message, deliveries ...*Delivery) *Message {
		m.Publisher, m.Sent, m.Deliveries = "p", at(0), deliveries
		if m.Queue == "" {
			m.Queue = "q"
		}
		return &m
	}
	confirmed := Message{Confirmed: at(10)}
	single := Message{Queue: "single", Confirmed: at(10)}
	for _, c := range []struct {
		name     string
		messages []*Message
		late     string // consumer whose deliveries count as late
		violated string
	}{
		{name: "no violation", messages: []*Message{sent(confirmed, delivered("a", 20)), sent(Message{Rejected: at(30)}), sent(Message{}, delivered("a", 40))}},
		{name: "a confirmed message is lost", messages: []*Message{sent(confirmed)}, violated: "confirmed is kept"},
		{name: "duplicate without redelivered flag", messages: []*Message{sent(confirmed, &Delivery{At: at(20), Consumer: "a"}, delivered("b", 900))}, violated: "redelivered tells the truth"},
		{name: "redelivery after ack", messages: []*Message{sent(confirmed, delivered("a", 20), redelivered("b", 900))}, violated: "an ack is not undone"},
		{name: "a delayed message is early", messages: []*Message{sent(Message{Delay: time.Second}, delivered("a", 800))}, violated: "delayed is delayed"},
		{name: "a rolled back message is delivered", messages: []*Message{sent(Message{RolledBack: true}, delivered("a", 20))}, violated: "what is not committed is not sent"},
		{name: "a refused message is delivered", messages: []*Message{sent(Message{Limited: true, Rejected: at(15)}, delivered("a", 20))}, violated: "what is refused is not kept"},
		{name: "late nack from a full queue", messages: []*Message{sent(Message{Limited: true, Rejected: at(20_000)}, delivered("a", 21_000))}},
		{
			name:     "higher priority skipped",
			messages: []*Message{sent(Message{Confirmed: at(10), Priority: 3}, fetched("a", 900)), sent(confirmed, fetched("a", 20))},
			violated: "the most urgent comes first",
		},
		{
			name:     "higher priority confirmed later",
			messages: []*Message{sent(Message{Confirmed: at(25), Priority: 3}, fetched("a", 900)), sent(confirmed, fetched("a", 20))},
		},
		{
			name:     "two consumers are active",
			messages: []*Message{sent(single, delivered("a", 20)), sent(single, delivered("b", 30)), sent(single, delivered("a", 40))},
			violated: "one consumer is active",
		},
		{
			name:     "another consumer becomes active",
			messages: []*Message{sent(single, delivered("a", 20)), sent(single, delivered("a", 30)), sent(single, delivered("b", 40))},
		},
		{
			name:     "the last active consumer reads late",
			messages: []*Message{sent(single, delivered("a", 20)), sent(single, delivered("b", 30)), sent(single, delivered("a", 40))},
			late:     "a",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			j := NewJournal()
			j.Late = func(d *Delivery) bool { return d.Consumer == c.late }
			for i, m := range c.messages {
				m.ID, m.Number = string(rune('0'+i)), i
				j.Messages[m.ID] = m
			}
			j.Check(flows, func(*Message, *Delivery, *Delivery) bool { return true })
			var violated []string
			for _, b := range j.Violations {
				violated = append(violated, b.Guarantee)
			}
			if want := []string{c.violated}; c.violated != "" && !slices.Equal(violated, want) || c.violated == "" && len(violated) > 0 {
				t.Errorf("violations = %q, want %q", violated, c.violated)
			}
		})
	}
}
