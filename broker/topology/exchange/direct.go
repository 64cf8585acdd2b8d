package exchange

import (
	"iter"

	"warren/internal/cow"
)

// direct matches the whole routing key (AMQP 0-9-1 §3.1.3.1).
type direct[D any] struct {
	byKey stringMap[cow.Set[D]]
	order func(a, b D) int
}

// Change implements Matcher.
func (d direct[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] { return edit(&d, changes) }

func (d *direct[D]) add(e *cow.Edit, b *Binding[D]) {
	dests, known := d.byKey.get([]byte(b.Key))
	if !known {
		dests = cow.NewSet(d.order)
	}
	dests.Put(e, b.Dest)
	d.byKey.put(e, b.Key, dests)
}

func (d *direct[D]) remove(e *cow.Edit, b *Binding[D]) {
	dests, _ := d.byKey.get([]byte(b.Key))
	dests.Delete(e, b.Dest)
	if dests.Len() > 0 {
		d.byKey.put(e, b.Key, dests)
	} else {
		d.byKey.delete(e, b.Key)
	}
}

// Match implements Matcher.
func (d *direct[D]) Match(m Message[D], hit func(D)) {
	for _, key := range m.Keys() {
		if dests, known := d.byKey.get(key); known {
			visitAll(&dests, hit)
		}
	}
}

// visitAll calls hit for each destination.
func visitAll[D any](dests *cow.Set[D], hit func(D)) {
	dests.Runs(func(run []D) bool {
		for _, dest := range run {
			hit(dest)
		}
		return true
	})
}

// fanout ignores the routing key (§3.1.3.2).
type fanout[D any] struct{ destSet[D] }

// Change implements Matcher.
func (f fanout[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] { return edit(&f, changes) }

// Match implements Matcher.
func (f *fanout[D]) Match(_ Message[D], hit func(D)) { visitAll(&f.dests, hit) }
