package exchange

import (
	"hash/maphash"

	"warren/internal/cow"
)

// stringMap is a copy-on-write map with string keys, built on a cow.Map of their hashes. The random seed only
// prevents clients from choosing colliding keys; it does not affect results.
type stringMap[V any] struct {
	seed    maphash.Seed
	buckets cow.Map[*mapEntry[V]]
}

// mapEntry is an immutable element of a collision chain.
type mapEntry[V any] struct {
	key   string
	value V
	next  *mapEntry[V] // the next entry with the same hash
}

func newStringMap[V any]() stringMap[V] { return stringMap[V]{seed: maphash.MakeSeed()} }

func (t *stringMap[V]) get(key []byte) (value V, ok bool) {
	entry, _ := t.buckets.Get(maphash.Bytes(t.seed, key))
	for ; entry != nil; entry = entry.next {
		if entry.key == string(key) {
			return entry.value, true
		}
	}
	return value, false
}

func (t *stringMap[V]) put(e *cow.Edit, key string, value V) {
	hash := maphash.String(t.seed, key)
	chain, _ := t.buckets.Get(hash)
	t.buckets.Put(e, hash, &mapEntry[V]{key, value, chain.without(key)})
}

func (t *stringMap[V]) delete(e *cow.Edit, key string) {
	hash := maphash.String(t.seed, key)
	chain, _ := t.buckets.Get(hash)
	if rest := chain.without(key); rest != nil {
		t.buckets.Put(e, hash, rest)
	} else {
		t.buckets.Delete(e, hash)
	}
}

// without returns the chain that starts at t, with key removed.
func (t *mapEntry[V]) without(key string) *mapEntry[V] {
	switch {
	case t == nil:
		return nil
	case t.key == key:
		return t.next
	}
	return &mapEntry[V]{t.key, t.value, t.next.without(key)}
}
