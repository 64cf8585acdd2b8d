package load

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// OrderingTolerance is the interval within which the order of two clients' observations is unknown.
const OrderingTolerance = 50 * time.Millisecond

// maxRefusalDelay is the longest that a full queue takes to refuse a message. A later nack means that the
// outcome is unknown.
const maxRefusalDelay = 10 * time.Second

// Check verifies the guarantees that hold under any fault: confirmed messages are delivered, refused and
// uncommitted messages are not, no message is early or repeated without the redelivered flag, and publish
// order and priority are respected. ackDurable reports whether the ack of a delivery must have been durable
// by the time of a redelivery. Queues that are not in flows are treated as plain queues. The caller must hold
// Mu.
func (j *Journal) Check(flows []Flow, ackDurable func(m *Message, acked, redelivery *Delivery) bool) {
	for _, m := range j.Messages {
		slices.SortStableFunc(m.Deliveries, func(a, b *Delivery) int { return a.At.Compare(b.At) })
		if !m.ConfirmedAt.IsZero() && len(m.Deliveries) == 0 && !m.Returned {
			j.AddViolationLocked("confirmed messages are delivered", "never delivered: %v", m)
		}
		j.checkDeliveryAllowed(m)
		j.checkRedelivered(m)
		j.checkAcks(m, ackDurable)
	}
	j.checkPriority()
	unorderedQueues := map[string]bool{}
	for _, f := range flows {
		unorderedQueues[f.Queue] = f.Unordered
		if f.isSingleActive() {
			j.checkSingleActive(f.Queue)
		}
	}
	j.checkOrder(unorderedQueues)
}

// alternationWindow is the interval within which two active consumers would alternate.
const alternationWindow = 300 * time.Millisecond

// checkSingleActive reports consumers of a single-active-consumer queue that receive messages alternately.
// Late deliveries are ignored, because they were sent while their consumer was still active.
func (j *Journal) checkSingleActive(queue string) {
	var deliveries []*Delivery
	for _, m := range j.Messages {
		if m.Queue == queue {
			deliveries = append(deliveries, m.Deliveries...)
		}
	}
	deliveries = slices.DeleteFunc(deliveries, j.isLate)
	slices.SortFunc(deliveries, func(a, b *Delivery) int { return a.At.Compare(b.At) })
	for i, d := range deliveries {
		if i < 2 || deliveries[i-1].Consumer == d.Consumer {
			continue
		}
		for k := i - 2; k >= 0 && d.At.Sub(deliveries[k].At) < alternationWindow; k-- {
			if deliveries[k].Consumer == d.Consumer {
				j.AddViolationLocked("only one consumer is active at a time", "%s and %s at %s", d.Consumer, deliveries[i-1].Consumer, FormatTime(d.At))
				return
			}
		}
	}
}

// checkDeliveryAllowed reports a message that was delivered too early or should not have been delivered.
func (j *Journal) checkDeliveryAllowed(m *Message) {
	switch {
	case len(m.Deliveries) == 0:
	case m.RolledBack:
		j.AddViolationLocked("uncommitted messages are not delivered", "%v", m)
	case m.wasRefused():
		j.AddViolationLocked("refused messages are not delivered", "%v", m)
	case m.Delay > 0 && m.Deliveries[0].At.Before(m.SentAt.Add(m.Delay-OrderingTolerance)):
		j.AddViolationLocked("delayed messages are not delivered early", "by %v: %v", m.Delay, m)
	}
}

// checkPriority verifies that basic.get returns the available message with the highest priority. A message is
// known to be available from its confirm until the request that returns it.
func (j *Journal) checkPriority() {
	available := map[string][]*Message{} // by queue
	for _, m := range j.Messages {
		if m.Priority > 0 && !m.ConfirmedAt.IsZero() && len(m.Deliveries) > 0 && !m.Deliveries[0].Redelivered {
			available[m.Queue] = append(available[m.Queue], m)
		}
	}
	for _, m := range j.Messages {
		for _, d := range m.Deliveries {
			if d.RequestedAt.IsZero() {
				continue
			}
			for _, other := range available[m.Queue] {
				if other.Priority > m.Priority && other.ConfirmedAt.Before(d.RequestedAt) && other.Deliveries[0].RequestedAt.After(d.At) {
					j.AddViolationLocked("higher priorities are delivered first", "%s got %v of priority %d before %v of priority %d", d.Consumer, m, m.Priority, other, other.Priority)
					return
				}
			}
		}
	}
}

func (j *Journal) checkRedelivered(m *Message) {
	unflagged := 0
	for i, d := range m.Deliveries {
		if d.Redelivered {
			continue
		}
		unflagged++
		if unflagged > 1 || i > 0 && d.At.After(m.Deliveries[i-1].At.Add(OrderingTolerance)) && !j.isLate(d) {
			j.AddViolationLocked("redeliveries have the redelivered flag", "%v", m)
			return
		}
	}
}

func (j *Journal) isLate(d *Delivery) bool { return j.MayBeLate != nil && j.MayBeLate(d) }

// checkAcks reports messages that were redelivered after an ack. The broker does not confirm acks, so
// ackDurable decides whether an ack must have been durable.
func (j *Journal) checkAcks(m *Message, ackDurable func(m *Message, acked, redelivery *Delivery) bool) {
	for i, redelivery := range m.Deliveries {
		if j.isLate(redelivery) {
			continue
		}
		for _, d := range m.Deliveries[:i] {
			if !d.AckedAt.IsZero() && redelivery.At.After(d.AckedAt) && ackDurable(m, d, redelivery) {
				j.AddViolationLocked("acknowledged messages are not redelivered", "%v", m)
				return
			}
		}
	}
}

// checkOrder verifies that each consumer receives a publisher's messages in order. Unconfirmed messages from
// an earlier session may arrive late.
func (j *Journal) checkOrder(unorderedQueues map[string]bool) {
	type publisher struct {
		name     string
		priority uint8
		ttl      time.Duration // a message with a shorter one is dead-lettered sooner
	}
	type session struct {
		publisher
		number int
	}
	for consumer, messages := range j.FirstDeliveries {
		lastBySession, lastConfirmed := map[session]*Message{}, map[publisher]*Message{}
		for _, m := range messages {
			if m.Publisher == "" || unorderedQueues[m.Queue] {
				continue
			}
			publisherKey := publisher{m.Publisher, m.Priority, m.Delay}
			sessionKey := session{publisherKey, m.Session}
			previous := lastBySession[sessionKey]
			lastBySession[sessionKey] = m
			if !m.ConfirmedAt.IsZero() {
				if c := lastConfirmed[publisherKey]; c != nil && (previous == nil || c.Number > previous.Number) {
					previous = c
				}
				lastConfirmed[publisherKey] = m
			}
			if previous != nil && m.Number < previous.Number {
				j.AddViolationLocked("publish order is preserved", "%s got %v after %v", consumer, m, previous)
			}
		}
	}
}

// maxViolationsShown limits the violations that are listed per guarantee.
const maxViolationsShown = 4

// Report fails the test for each violated guarantee and returns their number. The caller must hold Mu.
func (j *Journal) Report(t testing.TB) (violated int) {
	t.Helper()
	byGuarantee := map[string][]string{}
	var guarantees []string
	for _, v := range j.Violations {
		if byGuarantee[v.Guarantee] == nil {
			guarantees = append(guarantees, v.Guarantee)
		}
		byGuarantee[v.Guarantee] = append(byGuarantee[v.Guarantee], v.Detail)
	}
	slices.Sort(guarantees)
	for _, guarantee := range guarantees {
		cases := byGuarantee[guarantee]
		t.Errorf("VIOLATION of %q, %d times:\n  %s", guarantee, len(cases), strings.Join(cases[:min(maxViolationsShown, len(cases))], "\n  "))
	}
	return len(guarantees)
}

// ConfirmedCount returns the number of confirmed messages. The caller must hold Mu.
func (j *Journal) ConfirmedCount() (n int) {
	for _, m := range j.Messages {
		if !m.ConfirmedAt.IsZero() {
			n++
		}
	}
	return n
}

// RefusedCount returns the number of messages refused by full queues. The caller must hold Mu.
func (j *Journal) RefusedCount() (n int) {
	for _, m := range j.Messages {
		if m.wasRefused() {
			n++
		}
	}
	return n
}

func (m *Message) wasRefused() bool {
	return m.RejectsWhenFull && !m.RejectedAt.IsZero() && m.RejectedAt.Sub(m.SentAt) < maxRefusalDelay
}

// RedeliveryCount returns the number of redeliveries. The caller must hold Mu.
func (j *Journal) RedeliveryCount() (n int) {
	for _, m := range j.Messages {
		for _, d := range m.Deliveries {
			if d.Redelivered {
				n++
			}
		}
	}
	return n
}

// Gap is an interval without events.
type Gap struct{ From, To time.Time }

// LongestGap returns the longest interval between two confirms for a queue, across all publishers. The caller
// must hold Mu.
func (j *Journal) LongestGap(queue string) (longest Gap) {
	var confirmTimes []time.Time
	for _, m := range j.Messages {
		if m.Queue == queue && !m.ConfirmedAt.IsZero() {
			confirmTimes = append(confirmTimes, m.ConfirmedAt)
		}
	}
	slices.SortFunc(confirmTimes, time.Time.Compare)
	for i := 1; i < len(confirmTimes); i++ {
		if confirmTimes[i].Sub(confirmTimes[i-1]) > longest.To.Sub(longest.From) {
			longest = Gap{confirmTimes[i-1], confirmTimes[i]}
		}
	}
	return longest
}

// SlowestConfirmed returns the message with the highest confirm latency. The caller must hold Mu.
func (j *Journal) SlowestConfirmed() *Message {
	longest := &Message{}
	for _, m := range j.Messages {
		if !m.ConfirmedAt.IsZero() && !m.Deduplicated && m.ConfirmedAt.Sub(m.SentAt) > longest.ConfirmedAt.Sub(longest.SentAt) {
			longest = m
		}
	}
	return longest
}
