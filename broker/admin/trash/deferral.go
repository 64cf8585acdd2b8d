package trash

import (
	"maps"
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// bindingsPerOp limits the size of one meta.TrashAddBindings.
const bindingsPerOp = 256

// bindingDeferral collects the bindings of an entry whose other end was deleted later, and is in the trash too. They go
// to the entry of that deletion, so the two can be undone in either order.
type bindingDeferral struct {
	view  *meta.View
	entry *meta.TrashEntry

	holders  map[object]*meta.TrashEntry // nil until it is needed
	bindings map[mq.TrashID][]meta.Binding
	count    int
}

// object names a queue or an exchange.
type object struct {
	name       string
	isExchange bool
}

// add defers a binding, and reports whether the trash has its missing end.
func (d *bindingDeferral) add(b *meta.Binding, missing object) bool {
	if d.holders == nil {
		d.holders, d.bindings = d.findHolders(), map[mq.TrashID][]meta.Binding{}
	}

	holder := d.holders[missing]
	if holder == nil {
		return false
	}
	d.bindings[holder.ID] = append(d.bindings[holder.ID], *b)
	d.count++
	return true
}

// findHolders returns, for each object that was deleted after the entry, the first such deletion.
func (d *bindingDeferral) findHolders() map[object]*meta.TrashEntry {
	holders := map[object]*meta.TrashEntry{}
	for e := range d.view.Trash() {
		if e.Serial <= d.entry.Serial || e.VHost != d.entry.VHost || e.VHostVersion != d.entry.VHostVersion {
			continue
		}

		for _, op := range e.Definitions() {
			o, isDeclaration := declaredObject(op)
			if isDeclaration && (holders[o] == nil || e.Serial < holders[o].Serial) {
				holders[o] = e
			}
		}
	}
	return holders
}

func declaredObject(op meta.Op) (_ object, isDeclaration bool) {
	switch op := op.(type) {
	case meta.QueueDeclare:
		return object{name: op.Name}, true
	case meta.ExchangeDeclare:
		return object{name: op.Name, isExchange: true}, true
	case meta.ExchangeDeclareWithQueue:
		return object{name: op.Name, isExchange: true}, true
	}
	return object{}, false
}

// listOps returns the operations that pass the bindings on.
func (d *bindingDeferral) listOps() (ops []meta.Op) {
	for _, id := range slices.Sorted(maps.Keys(d.bindings)) {
		for bindings := range slices.Chunk(d.bindings[id], bindingsPerOp) {
			ops = append(ops, meta.TrashAddBindings{ID: id, Bindings: bindings})
		}
	}
	return ops
}
