package envelope

import (
	"fmt"
	"math/bits"
	"sync/atomic"
)

// bitset is a set of message numbers. It is safe for concurrent use.
type bitset []atomic.Uint64

func newBitset(n int) bitset { return make(bitset, (n+63)/64) }

// add inserts a number and reports whether it was absent.
func (s bitset) add(number int) bool {
	bit := uint64(1) << (number % 64)
	return s[number/64].Or(bit)&bit == 0
}

// countMissingFrom returns how many numbers of s are not in other, and the lowest of them.
func (s bitset) countMissingFrom(other bitset) (count, first int) {
	for i := range s {
		rest := s[i].Load() &^ other[i].Load()
		if count == 0 {
			first = i*64 + bits.TrailingZeros64(rest)
		}
		count += bits.OnesCount64(rest)
	}
	return count, first
}

// messageTracker records which messages the broker has accepted and which have been delivered. It is safe for
// concurrent use.
type messageTracker struct {
	load          Load
	accepted      bitset
	arrivedBySink []bitset // for each sink (a queue or a stream reader), including its dead letters
	arrivalCount  atomic.Int64
}

func newMessageTracker(l Load) *messageTracker {
	t := &messageTracker{load: l, accepted: newBitset(l.Messages), arrivedBySink: make([]bitset, l.sinkCount())}
	for i := range t.arrivedBySink {
		t.arrivedBySink[i] = newBitset(l.Messages)
	}
	return t
}

// recordArrival records a delivery, and reports whether it is the first of this message in the sink.
func (t *messageTracker) recordArrival(sink, number int) bool {
	first := t.arrivedBySink[sink].add(number)
	if first {
		t.arrivalCount.Add(1)
	}
	return first
}

// removalCounts holds the broker's counts of removed messages, by queue name and reason.
type removalCounts map[string]map[string]int

func (r removalCounts) total() (sum int) {
	for _, reasons := range r {
		for _, n := range reasons {
			sum += n
		}
	}
	return sum
}

// describeMissing describes the accepted messages that were neither delivered nor removed for a valid reason. It
// returns "" if there are none.
func (t *messageTracker) describeMissing(removed removalCounts) string {
	var total, sinks int
	var example string
	for sink, arrived := range t.arrivedBySink {
		queue := sink % t.load.Queues
		missing, first := t.accepted.countMissingFrom(arrived)
		for _, reason := range t.load.allowedRemovalReasons() {
			missing -= removed[queueName(queue)][reason]
		}
		if missing <= 0 || t.load.deletesQueue(queue) {
			continue
		}
		if total, sinks = total+missing, sinks+1; example == "" {
			example = fmt.Sprintf("%s lacks %d from message %d on, and its removals are %v", queueName(queue), missing, first, removed[queueName(queue)])
		}
	}
	if total == 0 {
		return ""
	}
	return fmt.Sprintf("%d deliveries are missing in %d of %d queues or readers, and %d arrived; %s", total, sinks, len(t.arrivedBySink), t.arrivalCount.Load(), example)
}

type orderChecker struct {
	load        Load
	nextNumbers map[int][]int32 // for each subscription, publisher and key, the lowest number that may arrive; nil if the load has no order
}

func newOrderChecker(l Load) *orderChecker {
	if !l.expectsOrder() {
		return &orderChecker{}
	}
	return &orderChecker{l, map[int][]int32{}}
}

// recordInOrder records a delivery, and reports whether it is in order.
func (o *orderChecker) recordInOrder(subscription, number int) bool {
	if o.nextNumbers == nil {
		return true
	}
	sequences := o.load.orderedSequences()
	if o.nextNumbers[subscription] == nil {
		o.nextNumbers[subscription] = make([]int32, o.load.Publishers*sequences)
	}
	next := &o.nextNumbers[subscription][o.load.publisherOf(number)*sequences+number%sequences]
	inOrder := int32(number) >= *next
	*next = int32(number) + 1
	return inOrder
}

func queueName(queue int) string { return fmt.Sprint("q", queue) }
