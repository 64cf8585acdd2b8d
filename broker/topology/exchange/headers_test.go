package exchange

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warren/internal/costtest"
	"warren/mq"
)

func TestHeadersIndexAgreesWithAScan(t *testing.T) {
	values := []any{nil, "1", []byte("1"), "", int8(1), int64(1), uint64(1), uint64(1 << 63), 1.0, float32(1), true, table("a", "1")}
	tables := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) mq.Field {
		return mq.Field{Key: rapid.SampledFrom([]string{"a", "b", "c", "x-d"}).Draw(t, "key"), Value: rapid.SampledFrom(values).Draw(t, "value")}
	}), 0, 3)
	rapid.Check(t, func(t *rapid.T) {
		var bindings []Binding[int]
		for dest := range 40 {
			mode := table("x-match", rapid.SampledFrom([]string{"all", "any", "all-with-x", "any-with-x"}).Draw(t, "x-match"))
			bindings = append(bindings, Binding[int]{Dest: dest, Args: append(mode, tables.Draw(t, "args")...)})
		}
		removed := rapid.IntRange(0, len(bindings)).Draw(t, "removed")
		x := newTestMatcher(t, "headers", nil, bindings).Change(bindingChanges(false, bindings[:removed]...))
		m := &fakeMessage{headers: tables.Draw(t, "headers")}
		var got, want []int
		x.Match(m, func(dest int) { got = append(got, dest) })
		for _, b := range bindings[removed:] {
			if c := parseHeadersBinding(&b); c.matches(m.headers.Get) {
				want = append(want, b.Dest)
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}

func TestHeadersMatchDoesNotSlowWithOtherBindings(t *testing.T) {
	costtest.Linear(t, 6400, func(n int) func() {
		var bindings []Binding[int]
		for i := range n {
			bindings = append(bindings, Binding[int]{Dest: i, Args: table("kind", "order", "tenant", int64(i))})
		}
		x := newTestMatcher(t, "headers", nil, bindings)
		return func() {
			hits := 0
			for _, b := range bindings {
				x.Match(&fakeMessage{headers: b.Args}, func(int) { hits++ })
			}
			if hits != n {
				t.Fatalf("%d messages reached %d destinations, want one each", n, hits)
			}
		}
	})
}
