package exchange

import (
	"fmt"
	"iter"

	"warren/internal/cow"
	"warren/mq"
)

// Binding is one binding of an exchange. Dest identifies it, and is unique within the exchange.
type Binding[D any] struct {
	Key  string
	Args mq.Table
	Dest D
	// To names the target queue or exchange. It is the same for all bindings to that target, and stable for
	// its lifetime.
	To string
}

// Message provides the attributes by which exchanges route.
type Message[D any] interface {
	// Keys returns the routing key, followed by the CC and BCC keys.
	Keys() [][]byte
	// Headers returns the headers. Each exchange that needs them calls it once.
	Headers() mq.Table
	// Property returns a property accepted by CanHash, or nil if it is absent. A timestamp is returned in
	// decimal.
	Property(name string) []byte
	// Random returns a uniform random number in [0, n).
	Random(n int) int
	// Place returns the locality of a destination relative to the publisher.
	Place(dest D) Locality
}

// Locality is the location of a destination relative to the publisher's node.
type Locality uint8

// The localities of a destination queue, from farthest to nearest.
const (
	Elsewhere Locality = iota // a transient queue of another node, or a queue that does not exist
	Anywhere                  // a replicated queue that another node leads
	Here                      // a queue on the publisher's node
)

// Matcher finds the destinations of a message. It is immutable and safe for concurrent use.
type Matcher[D any] interface {
	// Match calls hit for every matching destination, possibly more than once.
	Match(m Message[D], hit func(dest D))
	// Change returns a new Matcher with bindings added (true) or removed (false). Its cost is proportional to
	// the changes, not to the number of bindings.
	Change(changes iter.Seq2[Binding[D], bool]) Matcher[D]
}

// Patterns is a Matcher that matches each key of a message separately, which may be expensive.
type Patterns[D any] interface {
	Matcher[D]
	// MatchKey calls hit for every destination that matches one key. It returns the amount of work done.
	MatchKey(key []byte, hit func(dest D)) (visited int)
}

// Known reports whether kind is an exchange type. If it were inlined, its callers would compile the generic
// matchers again.
//
//go:noinline
func Known(kind string) bool {
	_, err := New[int](kind, nil, nil)
	return err == nil
}

// ByKey reports whether an exchange's routing depends only on the message's keys and the bindings.
func ByKey(kind string, args mq.Table) bool {
	switch kind {
	case "headers", "x-random", "x-local-random", FederationUpstream, JMSTopic:
		return false
	case "x-consistent-hash":
		header, property := HashArgs(args)
		return header == "" && property == ""
	}
	return true
}

// New returns a Matcher without bindings for an exchange type. order must be the same on every node, because
// types that pick one binding depend on it.
func New[D any](kind string, args mq.Table, order func(a, b D) int) (Matcher[D], error) {
	empty := destSet[D]{cow.NewSet(order)}
	switch kind {
	case "direct":
		return &directMatcher[D]{newStringMap[cow.Set[D]](), order}, nil
	case "fanout":
		return &fanoutMatcher[D]{empty}, nil
	case "topic":
		return newTopicMatcher(order), nil
	case "headers":
		return newHeadersMatcher(order), nil
	case "x-consistent-hash":
		return newConsistentHashMatcher(args, order), nil
	case "x-modulus-hash":
		return &modulusHashMatcher[D]{empty}, nil
	case "x-random":
		return &randomMatcher[D]{empty}, nil
	case "x-local-random":
		return &localRandomMatcher[D]{empty}, nil
	case JMSTopic:
		return newSelectorMatcher(order), nil
	case "x-federation-upstream":
		return &federationMatcher[D]{empty, DownstreamOf(args)}, nil
	}
	return nil, fmt.Errorf("compile bindings: no exchange type %q", kind)
}

// editableMatcher is a copy of a Matcher that is not shared yet, and so may be modified.
type editableMatcher[D any] interface {
	Matcher[D]
	add(*cow.Edit, *Binding[D])
	remove(*cow.Edit, *Binding[D])
}

func applyChanges[D any](m editableMatcher[D], changes iter.Seq2[Binding[D], bool]) Matcher[D] {
	e := new(cow.Edit)
	for b, added := range changes {
		if added {
			m.add(e, &b)
		} else {
			m.remove(e, &b)
		}
	}
	return m
}

// destSet holds the destinations for types that ignore binding keys and arguments. A queue that is bound
// twice appears twice.
type destSet[D any] struct{ dests cow.Set[D] }

func (a *destSet[D]) add(e *cow.Edit, b *Binding[D])    { a.dests.Put(e, b.Dest) }
func (a *destSet[D]) remove(e *cow.Edit, b *Binding[D]) { a.dests.Delete(e, b.Dest) }
