package exchange

import (
	"bytes"
	"iter"
	"slices"
	"strings"

	"warren/internal/cow"
	"warren/mq"
)

// headersMatcher matches the message's headers against the bindings' arguments (AMQP 0-9-1 §3.1.3.4), in the mode
// set by x-match. As in RabbitMQ, keys that begin with "x-" are ignored unless the mode is all-with-x or
// any-with-x.
//
// A message is compared only with the bindings that are indexed under one of its headers. An "any" binding is
// indexed under each of its conditions, and an "all" binding under the rarest.
type headersMatcher[D any] struct {
	index cow.Map[cow.Set[headersBinding[D]]] // by conditionHash
	order func(a, b D) int
}

// unconditionalKey is the index key of the bindings that match every message.
const unconditionalKey = 0

type headersBinding[D any] struct {
	matchAny   bool // false means "all"; without conditions, "all" matches everything and "any" nothing
	conditions mq.Table
	dest       D
}

func newHeadersMatcher[D any](order func(a, b D) int) *headersMatcher[D] {
	return &headersMatcher[D]{order: order}
}

func (h headersMatcher[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] {
	return applyChanges(&h, changes)
}

func parseHeadersBinding[D any](b *Binding[D]) headersBinding[D] {
	match, _ := b.Args.String("x-match") // unknown modes mean "all"
	c := headersBinding[D]{matchAny: match == "any" || match == "any-with-x", dest: b.Dest}
	withX := match == "all-with-x" || match == "any-with-x"
	for _, f := range b.Args {
		if f.Key != "x-match" && (withX || !strings.HasPrefix(f.Key, "x-")) {
			c.conditions = append(c.conditions, f)
		}
	}
	return c
}

// conditionHash returns a hash that is equal for a binding's condition and the headers that satisfy it. It
// includes the value only if that is an integer, a string or a byte array.
func conditionHash(key string, value any) uint64 {
	switch value.(type) {
	case string, []byte:
	default:
		if _, isInt := mq.Int(value); !isInt {
			return hash(key)
		}
	}
	return mix(hash(key)) ^ hashValue(value)
}

// indexKeys returns the keys under which the binding may be indexed.
func (b *headersBinding[D]) indexKeys() (keys []uint64) {
	if len(b.conditions) == 0 && !b.matchAny {
		return []uint64{unconditionalKey}
	}
	for _, f := range b.conditions {
		keys = append(keys, conditionHash(f.Key, f.Value))
	}
	return keys
}

func (h *headersMatcher[D]) add(e *cow.Edit, b *Binding[D]) {
	c, order := parseHeadersBinding(b), h.order
	keys := c.indexKeys()
	if !c.matchAny {
		keys = []uint64{slices.MinFunc(keys, func(a, b uint64) int {
			x, _ := h.index.Get(a)
			y, _ := h.index.Get(b)
			return x.Len() - y.Len()
		})}
	}
	for _, key := range keys {
		bindings, known := h.index.Get(key)
		if !known {
			bindings = cow.NewSet(func(a, b headersBinding[D]) int { return order(a.dest, b.dest) })
		}
		bindings.Put(e, c)
		h.index.Put(e, key, bindings)
	}
}

func (h *headersMatcher[D]) remove(e *cow.Edit, b *Binding[D]) {
	c := parseHeadersBinding(b)
	for _, key := range c.indexKeys() {
		bindings, known := h.index.Get(key)
		if !known {
			continue
		}
		bindings.Delete(e, c)
		if bindings.Len() > 0 {
			h.index.Put(e, key, bindings)
		} else {
			h.index.Delete(e, key)
		}
	}
}

// Match reports each destination once, in order.
func (h *headersMatcher[D]) Match(m Message[D], hit func(D)) {
	if h.index.Len() == 0 {
		return
	}
	headers := m.Headers()
	keys := append(make([]uint64, 0, 1+2*maxLinearSearch), unconditionalKey)
	for _, f := range headers {
		keys = append(keys, conditionHash(f.Key, nil), conditionHash(f.Key, f.Value))
	}
	slices.Sort(keys)
	get := headers.Get
	if len(headers) > maxLinearSearch {
		headers = sortedByKey(headers)
		get = func(key string) (any, bool) { return searchSorted(headers, key) }
	}
	var dests []D
	for _, key := range slices.Compact(keys) {
		candidates, _ := h.index.Get(key)
		candidates.Runs(func(bindings []headersBinding[D]) bool {
			for i := range bindings {
				if bindings[i].matches(get) {
					dests = append(dests, bindings[i].dest)
				}
			}
			return true
		})
	}
	slices.SortFunc(dests, h.order)
	for i, dest := range dests {
		if i == 0 || h.order(dests[i-1], dest) != 0 {
			hit(dest)
		}
	}
}

func (b *headersBinding[D]) matches(get func(string) (any, bool)) bool {
	for i := range b.conditions {
		v, ok := get(b.conditions[i].Key)
		// A nil value in the binding requires only presence.
		ok = ok && (b.conditions[i].Value == nil || equalValues(b.conditions[i].Value, v, maxTableDepth))
		if ok == b.matchAny {
			return b.matchAny
		}
	}
	return !b.matchAny
}

// maxLinearSearch is the largest number of headers that is searched linearly. Larger tables, which may have
// thousands of fields, are sorted for binary search.
const maxLinearSearch = 32

// sortedByKey returns a copy of t, stably sorted by key.
func sortedByKey(t mq.Table) mq.Table {
	t = slices.Clone(t)
	slices.SortStableFunc(t, func(a, b mq.Field) int { return strings.Compare(a.Key, b.Key) })
	return t
}

func searchSorted(t mq.Table, key string) (any, bool) {
	i, ok := slices.BinarySearchFunc(t, key, func(f mq.Field, key string) int { return strings.Compare(f.Key, key) })
	if !ok {
		return nil, false
	}
	return t[i].Value, true
}

// maxTableDepth limits the comparison of nested tables. Deeper ones are unequal.
const maxTableDepth = 64

// unixTime matches time.Time without importing package time, which gives access to the clock.
type unixTime interface{ Unix() int64 }

// equalValues compares by value, as RabbitMQ does. Integers are equal regardless of width, and so are floats, but
// an integer never equals a float. Strings and byte arrays ('x') compare as bytes. Other values equal only
// values of their own type.
func equalValues(a, b any, depth int) bool {
	if x, ok := toNumeric(a); ok {
		y, ok := toNumeric(b)
		return ok && x == y
	}
	switch x := a.(type) {
	case nil:
		return b == nil
	case bool:
		y, ok := b.(bool)
		return ok && x == y
	case string:
		switch y := b.(type) {
		case string:
			return x == y
		case []byte:
			return x == string(y)
		}
	case []byte:
		switch y := b.(type) {
		case string:
			return string(x) == y
		case []byte:
			return bytes.Equal(x, y)
		}
	case mq.Decimal:
		y, ok := b.(mq.Decimal)
		return ok && x == y
	case unixTime:
		y, ok := b.(unixTime)
		return ok && x.Unix() == y.Unix()
	case mq.Table:
		y, ok := b.(mq.Table)
		return ok && equalTables(x, y, depth)
	case []any:
		y, ok := b.([]any)
		return ok && equalArrays(x, y, depth)
	}
	return false
}

func equalTables(a, b mq.Table, depth int) bool {
	if len(a) != len(b) || depth == 0 {
		return false
	}
	a, b = sortedByKey(a), sortedByKey(b)
	for i := range a {
		if a[i].Key != b[i].Key || !equalValues(a[i].Value, b[i].Value, depth-1) {
			return false
		}
	}
	return true
}

func equalArrays(a, b []any, depth int) bool {
	if len(a) != len(b) || depth == 0 {
		return false
	}
	for i := range a {
		if !equalValues(a[i], b[i], depth-1) {
			return false
		}
	}
	return true
}

// numericValue is an integer or a float. big holds integers above the int64 range.
type numericValue struct {
	integer int64
	big     uint64
	float   float64
	isFloat bool
}

func toNumeric(v any) (numericValue, bool) {
	if i, ok := mq.Int(v); ok {
		return numericValue{integer: i}, true
	}
	switch n := v.(type) {
	case uint64:
		return numericValue{big: n}, true
	case float32:
		return numericValue{float: float64(n), isFloat: true}, true
	case float64:
		return numericValue{float: n, isFloat: true}, true
	}
	return numericValue{}, false
}
