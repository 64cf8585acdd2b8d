package exchange

import "iter"

// random picks one binding, whatever the message is (RabbitMQ, x-random).
type random[D any] struct{ destSet[D] }

// Change implements Matcher.
func (r random[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] { return edit(&r, changes) }

// Match implements Matcher.
func (r *random[D]) Match(m Message[D], hit func(D)) {
	if n := r.dests.Len(); n > 0 {
		hit(r.dests.At(m.Random(n)))
	}
}

// localRandom picks one of the bindings to queues on the publisher's node, to
// spare the message the way to another one (RabbitMQ, "Local Random
// Exchange"). RabbitMQ drops it if there are none. A replicated queue, though,
// has no home that a client could know of: such queues stand in for local ones
// while another node leads them.
type localRandom[D any] struct{ destSet[D] }

// Change implements Matcher.
func (r localRandom[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] {
	return edit(&r, changes)
}

// Match implements Matcher.
func (r *localRandom[D]) Match(m Message[D], hit func(D)) {
	var pick D
	nearest, seen := Elsewhere, 0
	r.dests.Runs(func(dests []D) bool {
		for _, dest := range dests {
			place := m.Place(dest)
			if place == Elsewhere || place < nearest {
				continue
			}
			if place > nearest {
				nearest, seen = place, 0
			}
			// The n-th takes the place of the pick with a chance of 1 in n: in the
			// end all had the same.
			if seen++; m.Random(seen) == 0 {
				pick = dest
			}
		}
		return true
	})
	if seen > 0 {
		hit(pick)
	}
}
