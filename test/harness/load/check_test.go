package load

import (
	"slices"
	"testing"
	"time"
)

// at is a time of a test, in milliseconds.
func at(ms int) time.Time { return time.UnixMilli(int64(ms)) }

// delivered is a delivery that was acknowledged at once.
func delivered(consumer string, ms int) *Delivery {
	return &Delivery{At: at(ms), Consumer: consumer, Acked: at(ms)}
}

// redelivered is got for a message that says so.
func redelivered(consumer string, ms int) *Delivery {
	d := delivered(consumer, ms)
	d.Redelivered = true
	return d
}

// fetched is got for basic.get.
func fetched(consumer string, ms int) *Delivery {
	d := delivered(consumer, ms)
	d.Asked = at(ms - 1)
	return d
}

func TestCheckDetectsViolations(t *testing.T) {
	flows := []Flow{{Queue: "q"}, {Queue: "single", Args: map[string]any{"x-single-active-consumer": true}}}
	sent := func(m Message, deliveries ...*Delivery) *Message {
		m.Publisher, m.Sent, m.Handed = "p", at(0), deliveries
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
		late     string // consumer that reads what its node sent earlier
		broken   string
	}{
		{name: "all is well", messages: []*Message{sent(confirmed, delivered("a", 20)), sent(Message{Rejected: at(30)}), sent(Message{}, delivered("a", 40))}},
		{name: "a confirmed message is lost", messages: []*Message{sent(confirmed)}, broken: "confirmed is kept"},
		{name: "a message comes again", messages: []*Message{sent(confirmed, &Delivery{At: at(20), Consumer: "a"}, delivered("b", 900))}, broken: "redelivered tells the truth"},
		{name: "a message comes back", messages: []*Message{sent(confirmed, delivered("a", 20), redelivered("b", 900))}, broken: "an ack is not undone"},
		{name: "a delayed message is early", messages: []*Message{sent(Message{Delay: time.Second}, delivered("a", 800))}, broken: "delayed is delayed"},
		{name: "a message was rolled back", messages: []*Message{sent(Message{Undone: true}, delivered("a", 20))}, broken: "what is not committed is not sent"},
		{name: "a full queue refused a message", messages: []*Message{sent(Message{Limited: true, Rejected: at(15)}, delivered("a", 20))}, broken: "what is refused is not kept"},
		{name: "nobody answered for a message to a full queue", messages: []*Message{sent(Message{Limited: true, Rejected: at(20_000)}, delivered("a", 21_000))}},
		{
			name:     "an urgent message waits",
			messages: []*Message{sent(Message{Confirmed: at(10), Priority: 3}, fetched("a", 900)), sent(confirmed, fetched("a", 20))},
			broken:   "the most urgent comes first",
		},
		{
			name:     "an urgent message comes later",
			messages: []*Message{sent(Message{Confirmed: at(25), Priority: 3}, fetched("a", 900)), sent(confirmed, fetched("a", 20))},
		},
		{
			name:     "two consumers are active",
			messages: []*Message{sent(single, delivered("a", 20)), sent(single, delivered("b", 30)), sent(single, delivered("a", 40))},
			broken:   "one consumer is active",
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
			var broken []string
			for _, b := range j.Breaches {
				broken = append(broken, b.Promise)
			}
			if want := []string{c.broken}; c.broken != "" && !slices.Equal(broken, want) || c.broken == "" && len(broken) > 0 {
				t.Errorf("broken: %q, want %q", broken, c.broken)
			}
		})
	}
}
