package load

import (
	"slices"
	"testing"
	"time"
)

// at returns the test time at ms milliseconds.
func at(ms int) time.Time { return time.UnixMilli(int64(ms)) }

// ackedDelivery returns a delivery that was acknowledged immediately.
func ackedDelivery(consumer string, ms int) *Delivery {
	return &Delivery{At: at(ms), Consumer: consumer, AckedAt: at(ms)}
}

// ackedRedelivery returns an acknowledged delivery with the redelivered flag set.
func ackedRedelivery(consumer string, ms int) *Delivery {
	d := ackedDelivery(consumer, ms)
	d.Redelivered = true
	return d
}

// ackedGet returns an acknowledged delivery that was fetched with basic.get.
func ackedGet(consumer string, ms int) *Delivery {
	d := ackedDelivery(consumer, ms)
	d.RequestedAt = at(ms - 1)
	return d
}

func TestCheckDetectsViolations(t *testing.T) {
	flows := []Flow{{Queue: "q"}, {Queue: "single", Args: map[string]any{"x-single-active-consumer": true}}}
	newMessage := func(m Message, deliveries ...*Delivery) *Message {
		m.Publisher, m.SentAt, m.Deliveries = "p", at(0), deliveries
		if m.Queue == "" {
			m.Queue = "q"
		}
		return &m
	}
	confirmed := Message{ConfirmedAt: at(10)}
	singleActive := Message{Queue: "single", ConfirmedAt: at(10)}
	for _, c := range []struct {
		name          string
		messages      []*Message
		lateConsumer  string // consumer whose deliveries count as late
		wantViolation string
	}{
		{name: "no violation", messages: []*Message{newMessage(confirmed, ackedDelivery("a", 20)), newMessage(Message{RejectedAt: at(30)}), newMessage(Message{}, ackedDelivery("a", 40))}},
		{name: "a confirmed message is lost", messages: []*Message{newMessage(confirmed)}, wantViolation: "confirmed messages are delivered"},
		{name: "duplicate without redelivered flag", messages: []*Message{newMessage(confirmed, &Delivery{At: at(20), Consumer: "a"}, ackedDelivery("b", 900))}, wantViolation: "redeliveries have the redelivered flag"},
		{name: "redelivery after ack", messages: []*Message{newMessage(confirmed, ackedDelivery("a", 20), ackedRedelivery("b", 900))}, wantViolation: "acknowledged messages are not redelivered"},
		{name: "a delayed message is early", messages: []*Message{newMessage(Message{Delay: time.Second}, ackedDelivery("a", 800))}, wantViolation: "delayed messages are not delivered early"},
		{name: "a rolled back message is delivered", messages: []*Message{newMessage(Message{RolledBack: true}, ackedDelivery("a", 20))}, wantViolation: "uncommitted messages are not delivered"},
		{name: "a refused message is delivered", messages: []*Message{newMessage(Message{RejectsWhenFull: true, RejectedAt: at(15)}, ackedDelivery("a", 20))}, wantViolation: "refused messages are not delivered"},
		{name: "late nack from a full queue", messages: []*Message{newMessage(Message{RejectsWhenFull: true, RejectedAt: at(20_000)}, ackedDelivery("a", 21_000))}},
		{
			name:          "higher priority skipped",
			messages:      []*Message{newMessage(Message{ConfirmedAt: at(10), Priority: 3}, ackedGet("a", 900)), newMessage(confirmed, ackedGet("a", 20))},
			wantViolation: "higher priorities are delivered first",
		},
		{
			name:     "higher priority confirmed later",
			messages: []*Message{newMessage(Message{ConfirmedAt: at(25), Priority: 3}, ackedGet("a", 900)), newMessage(confirmed, ackedGet("a", 20))},
		},
		{
			name:          "two consumers are active",
			messages:      []*Message{newMessage(singleActive, ackedDelivery("a", 20)), newMessage(singleActive, ackedDelivery("b", 30)), newMessage(singleActive, ackedDelivery("a", 40))},
			wantViolation: "only one consumer is active at a time",
		},
		{
			name:     "another consumer becomes active",
			messages: []*Message{newMessage(singleActive, ackedDelivery("a", 20)), newMessage(singleActive, ackedDelivery("a", 30)), newMessage(singleActive, ackedDelivery("b", 40))},
		},
		{
			name:         "the last active consumer reads late",
			messages:     []*Message{newMessage(singleActive, ackedDelivery("a", 20)), newMessage(singleActive, ackedDelivery("b", 30)), newMessage(singleActive, ackedDelivery("a", 40))},
			lateConsumer: "a",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			j := NewJournal()
			j.MayBeLate = func(d *Delivery) bool { return d.Consumer == c.lateConsumer }
			for i, m := range c.messages {
				m.ID, m.Number = string(rune('0'+i)), i
				j.Messages[m.ID] = m
			}
			j.Check(flows, func(*Message, *Delivery, *Delivery) bool { return true })
			var violated []string
			for _, v := range j.Violations {
				violated = append(violated, v.Guarantee)
			}
			if want := []string{c.wantViolation}; c.wantViolation != "" && !slices.Equal(violated, want) || c.wantViolation == "" && len(violated) > 0 {
				t.Errorf("violations = %q, want %q", violated, c.wantViolation)
			}
		})
	}
}
