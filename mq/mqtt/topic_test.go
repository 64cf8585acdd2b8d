package mqtt

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"warren/internal/cow"
)

func TestMatch(t *testing.T) {
	for _, c := range []struct {
		filter       string
		match, other []string
	}{
		{"+/c", []string{"a.b/c", "/c", "*/c"}, []string{"a/b/c", "c", "$a/c"}},
		{"#", []string{"a", "/", "a/$b"}, []string{"$", "$SYS/x"}},
		{"$SYS/#", []string{"$SYS", "$SYS/x"}, []string{"$SYSx"}},
		{"a/#", []string{"a", "a/", "a/b/c"}, []string{"ab", "a.b"}},
		{"a/+", []string{"a/", "a/$"}, []string{"a", "a/b/"}},
		{"a/+/#", []string{"a/b"}, []string{"a"}},
		{"a//b", []string{"a//b"}, []string{"a/b"}},
		{"a/*", []string{"a/*"}, []string{"a/b"}},
	} {
		for _, topic := range slices.Concat(c.match, c.other) {
			want := slices.Contains(c.match, topic)
			if Match(c.filter, topic) != want {
				t.Errorf("Match(%q, %q) = %v", c.filter, topic, !want)
			}
		}
	}
}

func TestValidation(t *testing.T) {
	long := strings.Repeat("a", textBytesMax)
	for s, want := range map[string][2]bool{ // as a topic, and as a subscription's filter
		"a": {true, true}, "/": {true, true}, long: {true, true}, "+/#": {false, true}, "$share": {true, true}, "$share/g/#": {false, true},
		"": {}, long + "a": {}, "a\x00": {}, "\xff": {}, "a+": {}, "a#": {}, "#/a": {}, "#/": {}, "$share/+/a": {}, "$share/g/a#": {},
		"$share/g": {true, false}, "$share//a": {true, false}, "$share/g/": {true, false},
	} {
		_, _, err := SplitShared(s)
		if got := [2]bool{CheckTopic(s) == nil, err == nil}; got != want {
			t.Errorf("%.20q is valid as a topic and a filter: %v, want %v", s, got, want)
		}
	}
}

func TestTranslation(t *testing.T) {
	for _, c := range [][2]string{
		{RoutingKey("a/+/b.c/#"), "a.*.b.c.#"},
		{RoutingKey(strings.Repeat("é", 200)), strings.Repeat("é", 127)},
		{FilterOfKey("a.*.b*.#"), "a/+/b*/#"},
		{TopicOfKey("a.*.é"), "a/*/é"},
		{TopicOfKey("+49.#\x00\xff\u0085"), "%2B49/%23%00%FF%C2%85"},
		{TopicOfKey(""), "/"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}

func drawPath(t *rapid.T, names ...string) string {
	return strings.Join(rapid.SliceOfN(rapid.SampledFrom(names), 1, 4).Draw(t, "levels"), "/")
}

func TestTrieAgreesWithMatch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var trie Trie[string]
		model := map[string]string{}
		for range 60 {
			filter := drawPath(t, "a", "ab", "", "$", "+", "#")
			if CheckFilter(filter) != nil {
				continue
			}
			earlier, earlierModel := trie, maps.Clone(model)
			if _, present := model[filter]; present && rapid.Bool().Draw(t, "delete") {
				trie.Delete(filter)
				delete(model, filter)
			} else {
				trie.Put(filter, filter)
				model[filter] = filter
			}
			if got, _ := trie.Get(filter); got != model[filter] || trie.Len() != len(model) || !maps.Equal(maps.Collect(trie.All()), model) {
				t.Fatalf("the trie has %v, want %v", maps.Collect(trie.All()), model)
			}
			if !maps.Equal(maps.Collect(earlier.All()), earlierModel) {
				t.Fatal("a copy has changed")
			}
			topic := drawPath(t, "a", "ab", "", "$")
			var got []string
			trie.Match(topic, func(f string) { got = append(got, f) })
			want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(f string) bool { return !Match(f, topic) })
			if slices.Sort(got); !slices.Equal(got, want) {
				t.Fatalf("%q matches %q, want %q", topic, got, want)
			}
		}
		for filter := range model {
			trie.Delete(filter)
		}
		if n := cow.Of(&trie.root.children).Len(); n != 0 {
			t.Fatalf("an empty trie keeps %d nodes", n)
		}
	})
}

func TestTrieSizeDoesNotDependOnLevels(t *testing.T) {
	topic, filter := strings.Repeat("/", textBytesMax), strings.Repeat("+/", textBytesMax/2)+"#"
	hits := 0
	allocations := testing.AllocsPerRun(1, func() {
		var trie Trie[int]
		trie.Put(topic, 1)
		trie.Put(topic[1:], 10)
		trie.Put(filter, 100)
		hits = 0
		trie.Match(topic, func(n int) { hits += n })
	})
	if hits != 101 || allocations > 1000 { // a node for each level would take over 65,000
		t.Errorf("got the matches %d with %v allocations", hits, allocations)
	}
}
