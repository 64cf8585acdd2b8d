package exchange

import "iter"

// random picks one binding at random (RabbitMQ, x-random).
type random[D any] struct{ destSet[D] }

// Change implements Matcher.
func (r random[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] { return edit(&r, changes) }

// Match implements Matcher.
func (r *random[D]) Match(m Message[D], hit func(D)) {
	if n := r.dests.Len(); n > 0 {
		hit(r.dests.At(m.Random(n)))
	}
}

// localRandom picks a random binding to a queue on the publisher's node, which saves a network hop (RabbitMQ,
// "Local Random Exchange"). RabbitMQ drops the message if there is none. A client cannot know which node
// leads a replicated queue, however, so replicated queues led elsewhere are the fallback.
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
			// Reservoir sampling: the n-th candidate replaces the pick with probability 1/n.
			seen++
			if m.Random(seen) == 0 {
				pick = dest
			}
		}
		return true
	})
	if seen > 0 {
		hit(pick)
	}
}
