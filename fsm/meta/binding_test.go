package meta

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"warren/mq"
)

func TestExchangeBindingOrderMatchesTable(t *testing.T) {
	l := newLog(t)
	l.mustApply(ExchangeDeclare{VHost: "/", Name: "x", Type: "headers"})
	for _, n := range []int{1, 2, 127, 128, 255} {
		for _, letter := range []string{"a", "b"} {
			name := strings.Repeat(letter, n)
			l.mustApply(durableQueue(name))
			l.mustApply(ExchangeDeclare{VHost: "/", Name: name, Type: "fanout"})
			for _, key := range []string{"", letter, strings.Repeat("k", n), strings.Repeat("k", 300), strings.Repeat("k", 384)} {
				b := Binding{VHost: "/", Source: "x", Destination: name, Key: key}
				l.applyOne(Bind{b})
				b.ToExchange = true
				l.applyOne(Bind{b})
				b.Args = mq.Table{{Key: "a", Value: int32(n)}}
				l.applyOne(Bind{b})
			}
		}
	}
	v := l.state.View()
	var got []*Binding
	for b := range v.Exchange("/", "x").BindingsSince(nil) {
		got = append(got, b)
	}
	if want := slices.Collect(v.BindingsFrom("/", "x")); len(want) < 100 || !slices.Equal(got, want) {
		t.Errorf("%d bindings, want %d in the same order", len(got), len(want))
	}
}

func TestBindingsSince(t *testing.T) {
	l := newLog(t)
	l.mustApply(ExchangeDeclare{VHost: "/", Name: "x", Type: "fanout"})
	for _, q := range []string{"a", "b", "c"} {
		l.mustApply(durableQueue(q))
	}
	bindingTo := func(q string) Binding { return Binding{VHost: "/", Source: "x", Destination: q} }
	l.mustApply(Bind{bindingTo("a")})
	l.mustApply(Bind{bindingTo("b")})
	before := l.state.View().Exchange("/", "x")
	l.mustApply(QueueDelete{VHost: "/", Name: "a"})
	l.mustApply(Bind{bindingTo("c")})
	after := l.state.View().Exchange("/", "x")
	changes := func(x, old *Exchange) map[string]bool {
		out := map[string]bool{}
		for b, added := range x.BindingsSince(old) {
			out[b.Destination] = added
		}
		return out
	}
	if got, want := changes(after, before), map[string]bool{"a": false, "c": true}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got, want := changes(before, after), map[string]bool{"a": true, "c": false}; !maps.Equal(got, want) {
		t.Errorf("reversed: got %v, want %v", got, want)
	}
	restored := New()
	if err := restored.Restore(l.state.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	if got := changes(restored.View().Exchange("/", "x"), after); len(got) != 0 {
		t.Errorf("changes after Restore = %v, want none", got)
	}
}
