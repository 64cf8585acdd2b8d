package stream

import (
	"container/list"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/chunk"
)

// NamesMax is how many publishers' references a stream keeps, and how many stored offsets. Beyond that
// it forgets the name that has been unchanged for longest.
const NamesMax = 1 << 16

// names maps names to numbers, in the order of their last change.
type names struct {
	byName map[string]*list.Element
	order  list.List // of *named
	sum    uint64    // for the digest
}

type named struct {
	name  string
	value uint64
}

func (n *named) weigh() uint64 { return mix(chunk.Hash(n.name), n.value) }

func (ns *names) get(name string) (uint64, bool) {
	if e := ns.byName[name]; e != nil {
		return e.Value.(*named).value, true
	}
	return 0, false
}

func (ns *names) all(yield func(string, uint64) bool) {
	for e := ns.order.Front(); e != nil; e = e.Next() {
		if n := e.Value.(*named); !yield(n.name, n.value) {
			return
		}
	}
}

func (ns *names) put(name string, value uint64) {
	if e := ns.byName[name]; e != nil {
		ns.remove(e)
	} else if len(ns.byName) == NamesMax {
		ns.remove(ns.order.Front())
	}
	if ns.byName == nil {
		ns.byName = map[string]*list.Element{}
	}
	n := &named{name, value}
	ns.byName[name] = ns.order.PushBack(n)
	ns.sum += n.weigh()
}

func (ns *names) remove(e *list.Element) {
	n := ns.order.Remove(e).(*named)
	delete(ns.byName, n.name)
	ns.sum -= n.weigh()
}

// appendTo appends: uvarint n | n x (name | uvarint value)
func (ns *names) appendTo(dst []byte) []byte {
	dst = fields.AppendUint(dst, uint64(ns.order.Len()))
	for e := ns.order.Front(); e != nil; e = e.Next() {
		n := e.Value.(*named)
		dst = fields.AppendUint(fields.AppendString(dst, n.name), n.value)
	}
	return dst
}

func (ns *names) restore(p *fields.Reader) {
	for range p.Count() {
		if name, value := p.Text(), p.Uint(); len(name) <= mq.StreamNameBytesMax {
			ns.put(name, value)
		} else {
			p.Fail()
		}
	}
}
