package exchange

import (
	"iter"

	"warren/internal/cow"
)

// directMatcher matches the whole routing key (AMQP 0-9-1 §3.1.3.1).
type directMatcher[D any] struct {
	byKey stringMap[cow.Set[D]]
	order func(a, b D) int
}

func (d directMatcher[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] {
	return applyChanges(&d, changes)
}

func (d *directMatcher[D]) add(e *cow.Edit, b *Binding[D]) {
	dests, known := d.byKey.get([]byte(b.Key))
	if !known {
		dests = cow.NewSet(d.order)
	}
	dests.Put(e, b.Dest)
	d.byKey.put(e, b.Key, dests)
}

func (d *directMatcher[D]) remove(e *cow.Edit, b *Binding[D]) {
	dests, _ := d.byKey.get([]byte(b.Key))
	dests.Delete(e, b.Dest)
	if dests.Len() > 0 {
		d.byKey.put(e, b.Key, dests)
	} else {
		d.byKey.delete(e, b.Key)
	}
}

func (d *directMatcher[D]) Match(m Message[D], hit func(D)) {
	for _, key := range m.Keys() {
		if dests, known := d.byKey.get(key); known {
			visitAll(&dests, hit)
		}
	}
}

func visitAll[D any](dests *cow.Set[D], hit func(D)) {
	dests.Runs(func(run []D) bool {
		for _, dest := range run {
			hit(dest)
		}
		return true
	})
}

// fanoutMatcher ignores the routing key (§3.1.3.2).
type fanoutMatcher[D any] struct{ destSet[D] }

func (f fanoutMatcher[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] {
	return applyChanges(&f, changes)
}

func (f *fanoutMatcher[D]) Match(_ Message[D], hit func(D)) { visitAll(&f.dests, hit) }
