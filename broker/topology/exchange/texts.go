package exchange

import (
	"hash/maphash"

	"warren/internal/cow"
)

// texts has values by text. It is a cow.Map by hashes of the texts. Their seed keeps
// clients from choosing texts that share one, and decides nothing else.
type texts[V any] struct {
	seed   maphash.Seed
	hashed cow.Map[*text[V]]
}

// text is immutable.
type text[V any] struct {
	text  string
	value V
	next  *text[V] // with the same hash
}

func newTexts[V any]() texts[V] { return texts[V]{seed: maphash.MakeSeed()} }

// get returns the value of a text, and whether there is one.
func (t *texts[V]) get(key []byte) (value V, ok bool) {
	at, _ := t.hashed.Get(maphash.Bytes(t.seed, key))
	for ; at != nil; at = at.next {
		if at.text == string(key) {
			return at.value, true
		}
	}
	return value, false
}

func (t *texts[V]) put(e *cow.Edit, key string, value V) {
	hash := maphash.String(t.seed, key)
	others, _ := t.hashed.Get(hash)
	t.hashed.Put(e, hash, &text[V]{key, value, others.without(key)})
}

func (t *texts[V]) delete(e *cow.Edit, key string) {
	hash := maphash.String(t.seed, key)
	all, _ := t.hashed.Get(hash)
	if left := all.without(key); left != nil {
		t.hashed.Put(e, hash, left)
	} else {
		t.hashed.Delete(e, hash)
	}
}

// without returns the texts from t on but one.
func (t *text[V]) without(key string) *text[V] {
	switch {
	case t == nil:
		return nil
	case t.text == key:
		return t.next
	}
	return &text[V]{t.text, t.value, t.next.without(key)}
}
