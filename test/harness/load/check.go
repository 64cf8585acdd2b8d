package load

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// CloseTogether is how close two notes of different clients may be for nobody to
// know which came first.
const CloseTogether = 50 * time.Millisecond

// maxRefusalDelay is how long it takes at most until a queue that is full has refused a
// message. A later nack says that nobody knows.
const maxRefusalDelay = 10 * time.Second

// Check holds what clients saw against the promises that hold whatever is done to
// nodes: what was confirmed comes, what was refused or not committed never does,
// nothing comes too early or twice without saying so, and all in the order of its
// publisher, the most urgent first. An ack must not be undone if kept says so of a
// message, the acknowledged delivery and a later one. Flows say what their queues are
// like; others are like any. The mutex is held.
func (j *Journal) Check(flows []Flow, kept func(m *Message, acked, again *Delivery) bool) {
	for _, m := range j.Messages {
		slices.SortStableFunc(m.Handed, func(a, b *Delivery) int { return a.At.Compare(b.At) })
		if !m.Confirmed.IsZero() && len(m.Handed) == 0 && !m.Returned {
			j.Broke("confirmed is kept", "never came: %v", m)
		}
		j.checkSent(m)
		j.checkRedelivered(m)
		j.checkAcks(m, kept)
	}
	j.checkPriority()
	unsorted := map[string]bool{}
	for _, f := range flows {
		unsorted[f.Queue] = f.Unsorted
		if f.isSingleActive() {
			j.checkSingleActive(f.Queue)
		}
	}
	j.checkOrder(unsorted)
}

// alternationWindow is in which time two consumers that are both active get messages in turn.
const alternationWindow = 300 * time.Millisecond

// checkSingleActive looks for two consumers of a queue with a single active one that get
// messages in turn. What a client reads late was sent while it was the active one.
func (j *Journal) checkSingleActive(queue string) {
	var got []*Delivery
	for _, m := range j.Messages {
		if m.Queue == queue {
			got = append(got, m.Handed...)
		}
	}
	got = slices.DeleteFunc(got, j.late)
	slices.SortFunc(got, func(a, b *Delivery) int { return a.At.Compare(b.At) })
	for i, d := range got {
		if i < 2 || got[i-1].Consumer == d.Consumer {
			continue
		}
		for k := i - 2; k >= 0 && d.At.Sub(got[k].At) < alternationWindow; k-- {
			if got[k].Consumer == d.Consumer {
				j.Broke("one consumer is active", "%s and %s at %s", d.Consumer, got[i-1].Consumer, Clock(d.At))
				return
			}
		}
	}
}

// checkSent looks for a message that should not have come, or not yet.
func (j *Journal) checkSent(m *Message) {
	switch {
	case len(m.Handed) == 0:
	case m.Undone:
		j.Broke("what is not committed is not sent", "%v", m)
	case m.refused():
		j.Broke("what is refused is not kept", "%v", m)
	case m.Delay > 0 && m.Handed[0].At.Before(m.Sent.Add(m.Delay-CloseTogether)):
		j.Broke("delayed is delayed", "by %v: %v", m.Delay, m)
	}
}

// checkPriority sees to it that basic.get takes the most urgent message that there is.
// A message is there for certain from its confirm until somebody asks and gets it.
func (j *Journal) checkPriority() {
	available := map[string][]*Message{} // by queue
	for _, m := range j.Messages {
		if m.Priority > 0 && !m.Confirmed.IsZero() && len(m.Handed) > 0 && !m.Handed[0].Redelivered {
			available[m.Queue] = append(available[m.Queue], m)
		}
	}
	for _, m := range j.Messages {
		for _, d := range m.Handed {
			if d.Asked.IsZero() {
				continue
			}
			for _, other := range available[m.Queue] {
				if other.Priority > m.Priority && other.Confirmed.Before(d.Asked) && other.Handed[0].Asked.After(d.At) {
					j.Broke("the most urgent comes first", "%s got %v of priority %d before %v of priority %d", d.Consumer, m, m.Priority, other, other.Priority)
					return
				}
			}
		}
	}
}

func (j *Journal) checkRedelivered(m *Message) {
	first := 0
	for i, d := range m.Handed {
		if d.Redelivered {
			continue
		}
		first++
		if first > 1 || i > 0 && d.At.After(m.Handed[i-1].At.Add(CloseTogether)) && !j.late(d) {
			j.Broke("redelivered tells the truth", "%v", m)
			return
		}
	}
}

func (j *Journal) late(d *Delivery) bool { return j.Late != nil && j.Late(d) }

// checkAcks looks for messages that came back after they were acknowledged. No
// answer tells a client that an ack is kept, so it takes kept to know.
func (j *Journal) checkAcks(m *Message, kept func(m *Message, acked, again *Delivery) bool) {
	for i, again := range m.Handed {
		if j.late(again) {
			continue
		}
		for _, d := range m.Handed[:i] {
			if !d.Acked.IsZero() && again.At.After(d.Acked) && kept(m, d, again) {
				j.Broke("an ack is not undone", "%v", m)
				return
			}
		}
	}
}

// checkOrder sees to it that a consumer gets what a publisher sent in its order. What
// an earlier session sent and nobody confirmed may come late.
func (j *Journal) checkOrder(unsorted map[string]bool) {
	type publisher struct {
		name     string
		priority uint8
	}
	type session struct {
		publisher
		number int
	}
	for consumer, got := range j.First {
		last, confirmed := map[session]*Message{}, map[publisher]*Message{}
		for _, m := range got {
			if m.Publisher == "" || unsorted[m.Queue] {
				continue
			}
			by := publisher{m.Publisher, m.Priority}
			in := session{by, m.Session}
			before := last[in]
			last[in] = m
			if !m.Confirmed.IsZero() {
				if c := confirmed[by]; c != nil && (before == nil || c.Number > before.Number) {
					before = c
				}
				confirmed[by] = m
			}
			if before != nil && m.Number < before.Number {
				j.Broke("order is kept", "%s got %v after %v", consumer, m, before)
			}
		}
	}
}

// maxViolationsShown is how many breaches of each promise a failed run lists.
const maxViolationsShown = 4

// Report fails the test for each promise that was broken, and says how many were.
// The mutex is held.
func (j *Journal) Report(t testing.TB) (broken int) {
	t.Helper()
	byPromise := map[string][]string{}
	var promises []string
	for _, b := range j.Breaches {
		if byPromise[b.Promise] == nil {
			promises = append(promises, b.Promise)
		}
		byPromise[b.Promise] = append(byPromise[b.Promise], b.What)
	}
	slices.Sort(promises)
	for _, promise := range promises {
		cases := byPromise[promise]
		t.Errorf("VIOLATION of %q, %d times:\n  %s", promise, len(cases), strings.Join(cases[:min(maxViolationsShown, len(cases))], "\n  "))
	}
	return len(promises)
}

// Confirmed is how many messages were. The mutex is held.
func (j *Journal) Confirmed() (n int) {
	for _, m := range j.Messages {
		if !m.Confirmed.IsZero() {
			n++
		}
	}
	return n
}

// Refused is how many messages were, by queues that had no room for them. The mutex is held.
func (j *Journal) Refused() (n int) {
	for _, m := range j.Messages {
		if m.refused() {
			n++
		}
	}
	return n
}

func (m *Message) refused() bool {
	return m.Limited && !m.Rejected.IsZero() && m.Rejected.Sub(m.Sent) < maxRefusalDelay
}

// Redelivered is how many deliveries were. The mutex is held.
func (j *Journal) Redelivered() (n int) {
	for _, m := range j.Messages {
		for _, d := range m.Handed {
			if d.Redelivered {
				n++
			}
		}
	}
	return n
}

// Gap is a time without something.
type Gap struct{ From, To time.Time }

// LongestGap is the longest time between two confirms of messages that come out of a
// queue, whoever published them. The mutex is held.
func (j *Journal) LongestGap(queue string) (longest Gap) {
	var at []time.Time
	for _, m := range j.Messages {
		if m.Queue == queue && !m.Confirmed.IsZero() {
			at = append(at, m.Confirmed)
		}
	}
	slices.SortFunc(at, time.Time.Compare)
	for i := 1; i < len(at); i++ {
		if at[i].Sub(at[i-1]) > longest.To.Sub(longest.From) {
			longest = Gap{at[i-1], at[i]}
		}
	}
	return longest
}

// LongestWait is the message whose confirm took the longest. The mutex is held.
func (j *Journal) LongestWait() *Message {
	longest := &Message{}
	for _, m := range j.Messages {
		if !m.Confirmed.IsZero() && !m.Copies && m.Confirmed.Sub(m.Sent) > longest.Confirmed.Sub(longest.Sent) {
			longest = m
		}
	}
	return longest
}
