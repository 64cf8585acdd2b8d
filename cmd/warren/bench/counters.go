package bench

import (
	"math/bits"
	"sync"
	"sync/atomic"
	"time"
)

// counters counts sent, confirmed and consumed messages, and records in a bitset which of each publisher's
// messages were consumed.
type counters struct {
	start             time.Time // the run's clock counts from here
	published         atomic.Uint64
	confirmed         atomic.Uint64
	nacked            atomic.Uint64
	consumed          atomic.Uint64
	duplicates        atomic.Uint64
	perPublisher      []publisherCounters
	foreignDeliveries atomic.Uint64 // deliveries that no publisher of this run sent
}

type publisherCounters struct {
	mu           sync.Mutex
	sent         uint64
	consumed     bitset // by sequence number
	confirmed    bitset // by sequence number
	usesConfirms bool   // if set, only confirmed messages count as lost
}

func newCounters(publishers int) *counters {
	return &counters{start: time.Now(), perPublisher: make([]publisherCounters, publishers)}
}

func (c *counters) sinceStart() time.Duration { return time.Since(c.start) }

func (c *counters) recordSent(publisher int) {
	c.published.Add(1)
	p := &c.perPublisher[publisher]
	p.mu.Lock()
	p.sent++
	p.mu.Unlock()
}

func (c *counters) recordConfirm(publisher int, seq uint64, ack bool) {
	p := &c.perPublisher[publisher]
	p.mu.Lock()
	p.usesConfirms = true
	if ack {
		p.confirmed.set(seq)
	}
	p.mu.Unlock()
	if !ack {
		c.nacked.Add(1)
		return
	}
	c.confirmed.Add(1)
}

// seqMax limits the size of the bitsets if a body comes from another application.
const seqMax = 1 << 34

func (c *counters) recordConsumed(publisher int, seq uint64) {
	if publisher >= len(c.perPublisher) || seq > seqMax {
		c.foreignDeliveries.Add(1)
		return
	}
	p := &c.perPublisher[publisher]
	p.mu.Lock()
	duplicate := p.consumed.set(seq)
	p.mu.Unlock()
	if duplicate {
		c.duplicates.Add(1)
	}
	c.consumed.Add(1)
}

// lostCount returns the number of messages that were confirmed, or sent by a publisher without confirms, and have
// not been consumed.
func (c *counters) lostCount() uint64 {
	var n uint64
	for i := range c.perPublisher {
		p := &c.perPublisher[i]
		p.mu.Lock()
		if p.usesConfirms {
			n += p.confirmed.countNotIn(&p.consumed)
		} else {
			n += p.sent - min(p.sent, p.consumed.count)
		}
		p.mu.Unlock()
	}
	return n
}

// bitset is a set of non-negative integers. It grows to fit the largest element.
type bitset struct {
	words []uint64
	count uint64
}

// set adds n and reports whether it was already present.
func (b *bitset) set(n uint64) (wasPresent bool) {
	word, bit := n/64, uint64(1)<<(n%64)
	for uint64(len(b.words)) <= word {
		b.words = append(b.words, 0)
	}
	wasPresent = b.words[word]&bit != 0
	if !wasPresent {
		b.words[word] |= bit
		b.count++
	}
	return wasPresent
}

// countNotIn returns the number of elements of b that are not in other.
func (b *bitset) countNotIn(other *bitset) (n uint64) {
	for i, w := range b.words {
		if i < len(other.words) {
			w &^= other.words[i]
		}
		n += uint64(bits.OnesCount64(w))
	}
	return n
}

// histogram counts durations in buckets at most 1/32 as wide as their value. It is safe for concurrent use.
type histogram struct {
	buckets  [histogramBuckets]atomic.Uint64
	maxNanos atomic.Int64
}

const (
	histogramPrecisionBits = 5                                                             // bits of precision below the most significant bit
	histogramBuckets       = (64 - histogramPrecisionBits + 1) << (histogramPrecisionBits) // for all of int64 in ns
)

func (h *histogram) add(d time.Duration) {
	d = max(d, 0)
	h.buckets[bucketOf(uint64(d))].Add(1)
	for {
		old := h.maxNanos.Load()
		if int64(d) <= old || h.maxNanos.CompareAndSwap(old, int64(d)) {
			return
		}
	}
}

func bucketOf(v uint64) int {
	exponent := bits.Len64(v >> histogramPrecisionBits) // 0 for small values, each of which has its own bucket
	if exponent == 0 {
		return int(v)
	}
	return exponent<<histogramPrecisionBits + int(v>>(exponent-1))&(1<<histogramPrecisionBits-1)
}

// bucketUpperBound returns the highest value of a bucket.
func bucketUpperBound(i int) uint64 {
	exponent, mantissa := i>>histogramPrecisionBits, uint64(i&(1<<histogramPrecisionBits-1))
	if exponent == 0 {
		return mantissa
	}
	return (1<<histogramPrecisionBits+mantissa+1)<<(exponent-1) - 1
}

// percentiles returns the values at the given quantiles (ascending, 0 to 1), or zeros if h is empty.
func (h *histogram) percentiles(quantiles ...float64) []time.Duration {
	var counts [histogramBuckets]uint64
	var total uint64
	for i := range h.buckets {
		counts[i] = h.buckets[i].Load()
		total += counts[i]
	}
	out := make([]time.Duration, len(quantiles))
	var cumulative uint64
	next := 0
	for i := 0; i < len(counts) && next < len(quantiles) && total > 0; i++ {
		cumulative += counts[i]
		for next < len(quantiles) && float64(cumulative) >= quantiles[next]*float64(total) {
			out[next] = min(time.Duration(bucketUpperBound(i)), time.Duration(h.maxNanos.Load()))
			next++
		}
	}
	return out
}
