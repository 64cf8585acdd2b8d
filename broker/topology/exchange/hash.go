package exchange

import (
	"fmt"
	"iter"
	"math"
	"strconv"

	"warren/internal/cow"
	"warren/mq"
)

// WeightMax is the highest weight of a binding to an x-consistent-hash exchange.
const WeightMax = 10000

// HashArgs returns what an exchange of type x-consistent-hash hashes: a
// header, a property, or, if both are empty, the routing key.
func HashArgs(args mq.Table) (header, property string) {
	header, _ = args.String("hash-header")
	property, _ = args.String("hash-property")
	return header, property
}

// CanHash reports whether a message property is a valid value for the hash-property argument.
func CanHash(property string) bool {
	switch property {
	case "correlation_id", "message_id", "timestamp":
		return true
	}
	return false
}

// consistentHashMatcher distributes messages by hash, in proportion to the bindings' weights (RabbitMQ,
// x-consistent-hash). It uses weighted rendezvous hashing: each destination gets a score for each hash, and
// the lowest wins. Adding or removing a destination moves only that destination's share of the keys, and
// nodes need no shared state.
type consistentHashMatcher[D any] struct {
	header, property string // what to hash; the routing key if both are empty
	candidates       cow.Set[candidate[D]]
}

// candidate is one binding. Bindings to the same destination share a seed, so the largest weight applies;
// weights do not add up.
type candidate[D any] struct {
	seed          uint64  // the hash of the destination's name
	inverseWeight float64 // 1 / weight
	dest          D
}

func newConsistentHashMatcher[D any](args mq.Table, order func(a, b D) int) *consistentHashMatcher[D] {
	c := &consistentHashMatcher[D]{candidates: cow.NewSet(func(a, b candidate[D]) int { return order(a.dest, b.dest) })}
	c.header, c.property = HashArgs(args)
	return c
}

func (c consistentHashMatcher[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] {
	return applyChanges(&c, changes)
}

func (c *consistentHashMatcher[D]) add(e *cow.Edit, b *Binding[D]) {
	weight, err := strconv.Atoi(b.Key)
	if err != nil || weight < 1 {
		return // validation rejects such bindings
	}
	c.candidates.Put(e, candidate[D]{seed: hash(b.To), inverseWeight: 1 / float64(weight), dest: b.Dest})
}

func (c *consistentHashMatcher[D]) remove(e *cow.Edit, b *Binding[D]) {
	c.candidates.Delete(e, candidate[D]{dest: b.Dest})
}

func (c *consistentHashMatcher[D]) Match(m Message[D], hit func(D)) {
	if c.candidates.Len() == 0 {
		return
	}
	h := c.hashMessage(m)
	best := math.Inf(1)
	var winner *candidate[D]
	c.candidates.Runs(func(candidates []candidate[D]) bool {
		for i := range candidates {
			p := &candidates[i]
			// u is uniform in (0, 1], so -ln(u)/weight is exponentially distributed with the weight as its
			// rate. Each candidate has the minimum with a probability proportional to its rate.
			u := float64(mix(h^p.seed)>>11+1) / (1 << 53)
			if (1-u)*p.inverseWeight >= best { // 1-u is a cheap lower bound of -ln(u)
				continue
			}
			if score := -math.Log(u) * p.inverseWeight; score < best {
				best, winner = score, p
			}
		}
		return true
	})
	hit(winner.dest)
}

// hashMessage hashes the attribute that the exchange's arguments select. A missing attribute is treated as
// empty. CC and BCC keys are ignored.
func (c *consistentHashMatcher[D]) hashMessage(m Message[D]) uint64 {
	switch {
	case c.header != "":
		v, _ := m.Headers().Get(c.header)
		return hashValue(v)
	case c.property != "":
		return hash(m.Property(c.property))
	}
	return hash(m.Keys()[0])
}

// modulusHashMatcher picks one binding by the hash of all routing keys, modulo the number of bindings
// (RabbitMQ, x-modulus-hash). It is cheaper than consistent hashing, but adding or removing a binding moves
// nearly all keys.
type modulusHashMatcher[D any] struct{ destSet[D] }

func (d modulusHashMatcher[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] {
	return applyChanges(&d, changes)
}

func (d *modulusHashMatcher[D]) Match(m Message[D], hit func(D)) {
	n := d.dests.Len()
	if n == 0 {
		return
	}
	h := uint64(0)
	for _, key := range m.Keys() {
		h = mix(h ^ hash(key))
	}
	hit(d.dests.At(int(h % uint64(n))))
}

// hashValue hashes a header value: integers by value regardless of width, strings and byte arrays by their
// bytes.
func hashValue(v any) uint64 {
	if n, ok := mq.Int(v); ok {
		var digits [20]byte
		return hash(strconv.AppendInt(digits[:0], n, 10))
	}
	switch v := v.(type) {
	case nil:
		return hash("")
	case string:
		return hash(v)
	case []byte:
		return hash(v)
	}
	return hash(fmt.Sprint(v))
}

// hash is 64-bit FNV-1a followed by mix. It must never change, because nodes of all versions must agree on
// it.
func hash[B string | []byte](b B) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(b) {
		h = (h ^ uint64(b[i])) * 1099511628211
	}
	return mix(h)
}

// mix is the finalizer of SplitMix64.
func mix(h uint64) uint64 {
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}
