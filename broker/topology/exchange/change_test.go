package exchange

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"warren/internal/costtest"
	"warren/mq"
)

var kinds = []string{"direct", "fanout", "topic", "headers", "x-consistent-hash", "x-modulus-hash", "x-random", "x-local-random"}

// drawBinding generates a valid binding for an exchange type.
func drawBinding(t *rapid.T, kind string, dest int) Binding[int] {
	b := Binding[int]{Dest: dest, To: fmt.Sprint("queue ", rapid.IntRange(0, 50).Draw(t, "to"))}
	words := rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "c", "", "*", "#"}), 0, 4)
	switch kind {
	case "direct", "topic":
		b.Key = strings.Join(words.Draw(t, "words"), ".")
	case "headers":
		b.Args = table("x-match", rapid.SampledFrom([]string{"all", "any"}).Draw(t, "x-match"), "h", rapid.SampledFrom([]string{"a", "b"}).Draw(t, "h"))
	case "x-consistent-hash":
		b.Key = fmt.Sprint(rapid.IntRange(1, 5).Draw(t, "weight"))
	}
	return b
}

// matchSampleKeys returns the sorted destinations for each of a fixed set of messages.
func matchSampleKeys(m Matcher[int]) (results [][]int) {
	localities := make([]Locality, 1000)
	for i := range localities {
		localities[i] = Locality(i % 3)
	}
	for i, key := range []string{"", "a", "b", "c", "a.b", "b.a", "a.b.c", "c.b.a", "a..b", "a.a.a.a", strings.Repeat("a.", 70) + "b"} {
		dests := []int{}
		message := &fakeMessage{
			keys: []string{key}, headers: table("h", []string{"a", "b", "c"}[i%3]), localities: localities,
			random: func(n int) int { return i * 31 % n },
		}
		m.Match(message, func(dest int) { dests = append(dests, dest) })
		slices.Sort(dests)
		results = append(results, dests)
	}
	return results
}

func TestChangedMatcherEqualsRebuiltMatcher(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		kind := rapid.SampledFrom(kinds).Draw(t, "kind")
		bindings, nextDest := map[int]Binding[int]{}, 0
		currentBindings := func() (list []Binding[int]) {
			for _, dest := range slices.Sorted(maps.Keys(bindings)) {
				list = append(list, bindings[dest])
			}
			return list
		}
		m := newTestMatcher(t, kind, nil, nil)
		type snapshot struct {
			m    Matcher[int]
			want [][]int
		}
		var snapshots []snapshot
		for range rapid.IntRange(1, 8).Draw(t, "changes") {
			var added, removed []Binding[int]
			for _, dest := range rapid.SliceOfNDistinct(rapid.IntRange(0, nextDest), 0, -1, rapid.ID).Draw(t, "removed") {
				if b, ok := bindings[dest]; ok {
					removed = append(removed, b)
					delete(bindings, dest)
				}
			}
			for range rapid.IntRange(0, 80).Draw(t, "added") {
				bindings[nextDest] = drawBinding(t, kind, nextDest)
				added = append(added, bindings[nextDest])
				nextDest++
			}
			m = m.Change(bindingChanges(false, removed...)).Change(bindingChanges(true, added...))
			want := matchSampleKeys(newTestMatcher(t, kind, nil, currentBindings()))
			if got := matchSampleKeys(m); !slices.EqualFunc(got, want, slices.Equal[[]int]) {
				t.Fatalf("got  %v\nwant %v", got, want)
			}
			snapshots = append(snapshots, snapshot{m, want})
		}
		for _, b := range snapshots {
			if got := matchSampleKeys(b.m); !slices.EqualFunc(got, b.want, slices.Equal[[]int]) {
				t.Fatal("Change modified an earlier matcher")
			}
		}
		m = m.Change(bindingChanges(false, currentBindings()...))
		if emptied, ok := m.(*topicMatcher[int]); ok && (emptied.root != nil || emptied.vocabulary.buckets.Len() != 0) {
			t.Fatalf("after removing all patterns, the vocabulary has %d words; want it and the trie to be empty", emptied.vocabulary.buckets.Len())
		}
	})
}

// Allocations and comparisons are measured instead of time, which depends on the machine.
func TestChangeCostIndependentOfSize(t *testing.T) {
	const bindings, runs = 10_000, 20
	nthBinding := func(kind string, i int) Binding[int] {
		b := Binding[int]{Key: fmt.Sprintf("device.%d.state", i), Dest: i, To: fmt.Sprint("queue ", i)}
		switch kind {
		case "headers":
			b.Args = mq.Table{{Key: "device", Value: int32(i)}}
		case "x-consistent-hash":
			b.Key = "1"
		}
		return b
	}
	for _, sharedKey := range []bool{false, true} {
		for _, kind := range kinds {
			comparisons := 0
			m, err := New(kind, nil, func(a, b int) int { comparisons++; return cmp.Compare(a, b) })
			if err != nil {
				t.Fatal(err)
			}
			var all []Binding[int]
			for i := range bindings + 1 {
				all = append(all, nthBinding(kind, i))
				if sharedKey {
					all[i].Key = nthBinding(kind, 1).Key // many queues with one key
				}
			}
			m = m.Change(bindingChanges(true, all[:bindings]...))
			comparisons = 0
			allocated := costtest.AllocatedBytes(func() {
				for range runs {
					m = m.Change(bindingChanges(true, all[bindings])).Change(bindingChanges(false, all[bindings/2])).
						Change(bindingChanges(true, all[bindings/2])).Change(bindingChanges(false, all[bindings]))
				}
			})
			if bytes := allocated / (4 * runs); bytes > 2*bindings || comparisons/(4*runs) > 200 {
				t.Errorf("%s, shared key = %v: a change takes %d bytes and %d comparisons, want at most 20000 and 200", kind, sharedKey, bytes, comparisons/(4*runs))
			}
		}
	}
}
