// Package exchange matches messages against the bindings of one exchange: direct,
// fanout, topic and headers (AMQP 0-9-1 §3.1.3), and RabbitMQ's types that
// share messages out among the bindings (x-consistent-hash, x-modulus-hash,
// x-random, x-local-random), and x-federation-upstream.
//
// It is pure: chance comes from outside. It does not know exchanges' names,
// queues, alternate exchanges, bindings between exchanges, or permissions: a
// destination is whatever its caller takes for one.
package exchange

import (
	"fmt"
	"iter"

	"warren/internal/cow"
	"warren/mq"
)

// Binding is one binding of an exchange. Dest stands for it: no two bindings of an
// exchange have the same.
type Binding[D any] struct {
	Key  string
	Args mq.Table
	Dest D
	// To names what the binding leads to: the same for all bindings to one
	// destination, and for as long as it exists.
	To string
}

// Message is what exchanges route by.
type Message[D any] interface {
	// Keys are the key that the message was published with and those that its
	// sender added (CC, BCC).
	Keys() [][]byte
	// Headers are asked for by exchanges that look at them, once by each.
	Headers() mq.Table
	// Property is a property that CanHash names, a timestamp in decimal; nil for none.
	Property(name string) []byte
	// Random is an even draw from 0 to n-1.
	Random(n int) int
	// Place says where a destination of the exchange is, seen from the publisher.
	Place(dest D) Place
}

// Place is where a destination is, seen from the publisher's node.
type Place uint8

// The places, from the farthest.
const (
	Elsewhere Place = iota // in another node's memory, or nowhere
	Anywhere               // on several nodes, and another one leads
	Here                   // on the publisher's node
)

// Matcher finds the destinations of a message. It is immutable: any number of
// goroutines may use it at once.
type Matcher[D any] interface {
	// Match calls hit for every destination; it may name one more than once.
	Match(m Message[D], hit func(dest D))
	// Change returns the Matcher of the exchange after changes: bindings that have
	// come, with true, and bindings that have gone, with false. It costs what changes,
	// not what there is.
	Change(changes iter.Seq2[Binding[D], bool]) Matcher[D]
}

// Patterns is a Matcher that asks each key of a message by itself, which may take
// long.
type Patterns[D any] interface {
	Matcher[D]
	// MatchKey is Match for one key. It answers how much there was to look at.
	MatchKey(key []byte, hit func(dest D)) (visited int)
}

// Known reports whether kind is an exchange type.
func Known(kind string) bool {
	_, err := New[int](kind, nil, nil)
	return err == nil
}

// ByKey reports whether an exchange sends messages with the same keys to the
// same destinations as long as its bindings stay.
func ByKey(kind string, args mq.Table) bool {
	switch kind {
	case "headers", "x-random", "x-local-random", FederationUpstream:
		return false
	case "x-consistent-hash":
		header, property := HashArgs(args)
		return header == "" && property == ""
	}
	return true
}

// New returns the Matcher of an exchange of type kind that has no bindings. Types
// that pick one binding go by the order of their destinations: it must be the same
// on every node.
func New[D any](kind string, args mq.Table, order func(a, b D) int) (Matcher[D], error) {
	empty := destSet[D]{cow.NewSet(order)}
	switch kind {
	case "direct":
		return &direct[D]{newStringMap[cow.Set[D]](), order}, nil
	case "fanout":
		return &fanout[D]{empty}, nil
	case "topic":
		return newTopic(order), nil
	case "headers":
		return newHeaders(order), nil
	case "x-consistent-hash":
		return newConsistent(args, order), nil
	case "x-modulus-hash":
		return &modulus[D]{empty}, nil
	case "x-random":
		return &random[D]{empty}, nil
	case "x-local-random":
		return &localRandom[D]{empty}, nil
	case "x-federation-upstream":
		return &federated[D]{empty, DownstreamOf(args)}, nil
	}
	return nil, fmt.Errorf("compile bindings: no exchange type %q", kind)
}

// editable is a new Matcher that nobody else has yet.
type editable[D any] interface {
	Matcher[D]
	add(*cow.Edit, *Binding[D])
	remove(*cow.Edit, *Binding[D])
}

// edit makes changes in m, and returns it.
func edit[D any](m editable[D], changes iter.Seq2[Binding[D], bool]) Matcher[D] {
	e := new(cow.Edit)
	for b, bound := range changes {
		if bound {
			m.add(e, &b)
		} else {
			m.remove(e, &b)
		}
	}
	return m
}

// destSet are the destinations of the bindings, for types that look at nothing else of
// them. A queue that is bound twice is there twice.
type destSet[D any] struct{ dests cow.Set[D] }

func (a *destSet[D]) add(e *cow.Edit, b *Binding[D])    { a.dests.Put(e, b.Dest) }
func (a *destSet[D]) remove(e *cow.Edit, b *Binding[D]) { a.dests.Delete(e, b.Dest) }
