package exchange

import "iter"

// randomMatcher picks one binding at random (RabbitMQ, x-random).
type randomMatcher[D any] struct{ destSet[D] }

func (r randomMatcher[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] {
	return applyChanges(&r, changes)
}

func (r *randomMatcher[D]) Match(m Message[D], hit func(D)) {
	if n := r.dests.Len(); n > 0 {
		hit(r.dests.At(m.Random(n)))
	}
}

// localRandomMatcher picks a random binding to a queue on the publisher's node, which saves a network hop
// (RabbitMQ, "Local Random Exchange"). If there is no such queue, RabbitMQ drops the message. Warren falls
// back to replicated queues that other nodes lead, because a client cannot know which node leads a queue.
type localRandomMatcher[D any] struct{ destSet[D] }

func (r localRandomMatcher[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] {
	return applyChanges(&r, changes)
}

func (r *localRandomMatcher[D]) Match(m Message[D], hit func(D)) {
	var pick D
	nearest, candidates := Elsewhere, 0
	r.dests.Runs(func(dests []D) bool {
		for _, dest := range dests {
			locality := m.Place(dest)
			if locality == Elsewhere || locality < nearest {
				continue
			}
			if locality > nearest {
				nearest, candidates = locality, 0
			}
			// Reservoir sampling: the n-th candidate replaces the pick with probability 1/n.
			candidates++
			if m.Random(candidates) == 0 {
				pick = dest
			}
		}
		return true
	})
	if candidates > 0 {
		hit(pick)
	}
}
