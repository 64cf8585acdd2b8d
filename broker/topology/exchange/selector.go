package exchange

import (
	"fmt"
	"iter"

	"warren/internal/cow"
	"warren/mq"
	"warren/mq/filter"
)

// JMSTopic is the type of the exchange that RabbitMQ's JMS client declares for topic subscribers with selectors.
const JMSTopic = "x-jms-topic"

const selectorArg = "rjms_erlang_selector"

// SelectorOf returns the selector in the arguments of a binding from a JMSTopic exchange.
func SelectorOf(args mq.Table) (filter.Filter, error) {
	text, ok := args.String(selectorArg)
	if !ok {
		return filter.Filter{}, fmt.Errorf("the binding needs the string argument '%s'", selectorArg)
	}
	return filter.ParseSelector(text)
}

// SameSelector reports whether the arguments of two bindings from a JMSTopic exchange have the same selector.
func SameSelector(a, b mq.Table) bool {
	first, _ := a.String(selectorArg)
	second, _ := b.String(selectorArg)
	return first == second
}

// selectorMatcher evaluates the selector of each binding. As on RabbitMQ, it ignores the keys.
type selectorMatcher[D any] struct{ bindings cow.Set[selectorBinding[D]] }

type selectorBinding[D any] struct {
	selector filter.Filter
	dest     D
}

func newSelectorMatcher[D any](order func(a, b D) int) *selectorMatcher[D] {
	return &selectorMatcher[D]{cow.NewSet(func(a, b selectorBinding[D]) int { return order(a.dest, b.dest) })}
}

func (s selectorMatcher[D]) Change(changes iter.Seq2[Binding[D], bool]) Matcher[D] {
	return applyChanges(&s, changes)
}

// add skips a binding without a valid selector, which was checked against an earlier exchange of the same name.
func (s *selectorMatcher[D]) add(e *cow.Edit, b *Binding[D]) {
	if selector, err := SelectorOf(b.Args); err == nil {
		s.bindings.Put(e, selectorBinding[D]{selector, b.Dest})
	}
}

func (s *selectorMatcher[D]) remove(e *cow.Edit, b *Binding[D]) {
	s.bindings.Delete(e, selectorBinding[D]{dest: b.Dest})
}

func (s *selectorMatcher[D]) Match(m Message[D], hit func(D)) {
	if s.bindings.Len() == 0 {
		return
	}
	message := filter.MessageWithHeaders(m.Headers())
	s.bindings.Runs(func(bindings []selectorBinding[D]) bool {
		for _, b := range bindings {
			if b.selector.Matches(message) {
				hit(b.dest)
			}
		}
		return true
	})
}
