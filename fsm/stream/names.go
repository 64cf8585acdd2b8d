package stream

import (
	"container/list"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/chunk"
)

// NamesMax limits a stream's publisher references and, separately, its stored offsets. At the limit, the
// least recently changed name is evicted.
const NamesMax = 1 << 16

// nameTable maps names to numbers, in the order of their last change.
type nameTable struct {
	byName map[string]*list.Element
	order  list.List // of *nameEntry
	sum    uint64    // for the digest
}

type nameEntry struct {
	name  string
	value uint64
}

func (n *nameEntry) digest() uint64 { return mix(chunk.Hash(n.name), n.value) }

func (ns *nameTable) get(name string) (uint64, bool) {
	if e := ns.byName[name]; e != nil {
		return e.Value.(*nameEntry).value, true
	}
	return 0, false
}

func (ns *nameTable) all(yield func(string, uint64) bool) {
	for e := ns.order.Front(); e != nil; e = e.Next() {
		if n := e.Value.(*nameEntry); !yield(n.name, n.value) {
			return
		}
	}
}

func (ns *nameTable) put(name string, value uint64) {
	if e := ns.byName[name]; e != nil {
		ns.remove(e)
	} else if len(ns.byName) == NamesMax {
		ns.remove(ns.order.Front())
	}
	if ns.byName == nil {
		ns.byName = map[string]*list.Element{}
	}
	n := &nameEntry{name, value}
	ns.byName[name] = ns.order.PushBack(n)
	ns.sum += n.digest()
}

func (ns *nameTable) remove(e *list.Element) {
	n := ns.order.Remove(e).(*nameEntry)
	delete(ns.byName, n.name)
	ns.sum -= n.digest()
}

// layout lists the entries in the order of their eviction.
func (ns *nameTable) layout(c *fields.Codec) {
	var entries []nameEntry
	for e := ns.order.Front(); e != nil; e = e.Next() {
		entries = append(entries, *e.Value.(*nameEntry))
	}

	c.List(&entries, func(n *nameEntry, c *fields.Codec) {
		c.Text(&n.name)
		c.Uint(&n.value)
		c.Require(len(n.name) <= mq.StreamNameBytesMax)
		if c.IsDecoding() && len(n.name) <= mq.StreamNameBytesMax {
			ns.put(n.name, n.value)
		}
	})
}
