package exchange

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"warren/mq"
)

// fakeMessage implements Message with fixed values.
type fakeMessage struct {
	keys       []string
	headers    mq.Table
	properties map[string]string
	random     func(n int) int
	localities []Locality
}

func (m *fakeMessage) Keys() (keys [][]byte) {
	for _, k := range m.keys {
		keys = append(keys, []byte(k))
	}
	return keys
}

func (m *fakeMessage) Headers() mq.Table { return m.headers }

func (m *fakeMessage) Property(name string) []byte {
	if v, ok := m.properties[name]; ok {
		return []byte(v)
	}
	return nil
}

func (m *fakeMessage) Random(n int) int        { return m.random(n) }
func (m *fakeMessage) Place(dest int) Locality { return m.localities[dest] }

func newTestMatcher(t rapid.TB, kind string, args mq.Table, bindings []Binding[int]) Matcher[int] {
	t.Helper()
	m, err := New(kind, args, cmp.Compare[int])
	if err != nil {
		t.Fatal(err)
	}
	return m.Change(bindingChanges(true, bindings...))
}

// bindingChanges yields the bindings as all added or all removed.
func bindingChanges(added bool, bindings ...Binding[int]) iter.Seq2[Binding[int], bool] {
	return func(yield func(Binding[int], bool) bool) {
		for _, b := range bindings {
			if !yield(b, added) {
				return
			}
		}
	}
}

// match returns the destinations in ascending order, each once.
func match(t testing.TB, kind string, bindings []Binding[int], key string, headers mq.Table) []int {
	t.Helper()
	got := []int{}
	newTestMatcher(t, kind, nil, bindings).Match(&fakeMessage{keys: []string{key}, headers: headers}, func(d int) { got = append(got, d) })
	slices.Sort(got)
	return slices.Compact(got)
}

func bindingsWithKeys(keys ...string) []Binding[int] {
	b := make([]Binding[int], len(keys))
	for i, k := range keys {
		b[i] = Binding[int]{Key: k, Dest: i}
	}
	return b
}

func TestDirectMatchesTheWholeKey(t *testing.T) {
	bindings := append(bindingsWithKeys("a", "b", "", "a.*", "a"), Binding[int]{Key: "a", Dest: 0})
	for key, want := range map[string][]int{"a": {0, 4}, "b": {1}, "": {2}, "a.*": {3}, "a.b": {}, "A": {}} {
		if got := match(t, "direct", bindings, key, nil); !slices.Equal(got, want) {
			t.Errorf("key %q: got %v, want %v", key, got, want)
		}
	}
}

func TestFanoutIgnoresTheKey(t *testing.T) {
	bindings := append(bindingsWithKeys("a", "b"), Binding[int]{Key: "c", Dest: 1})
	for _, key := range []string{"", "a", "x.y"} {
		if got := match(t, "fanout", bindings, key, nil); !slices.Equal(got, []int{0, 1}) {
			t.Errorf("key %q: got %v, want [0 1]", key, got)
		}
	}
}

func TestNewRejectsUnknownType(t *testing.T) {
	if _, err := New("x-none", nil, cmp.Compare[int]); err == nil {
		t.Error("New accepted an unknown exchange type")
	}
}

// The cases are from AMQP 0-9-1 §3.1.3.3 and RabbitMQ's tutorial five, plus edge cases with RabbitMQ's
// results.
func TestTopicMatchesWords(t *testing.T) {
	tests := []struct {
		pattern               string
		matching, nonMatching []string
	}{
		{"*.stock.#", []string{"usd.stock", "eur.stock.db"}, []string{"stock.nasdaq", "stock"}},
		{"*.orange.*", []string{"quick.orange.rabbit", "lazy.orange.elephant"}, []string{"quick.orange.new.rabbit", "orange", "lazy.brown.fox"}},
		{"*.*.rabbit", []string{"quick.orange.rabbit"}, []string{"quick.orange.male.rabbit", "rabbit"}},
		{"lazy.#", []string{"lazy", "lazy.brown.fox", "lazy.orange.new.rabbit"}, []string{"quick.lazy", "lazyy"}},
		{"#", []string{"", "a", "a.b", ".", ".."}, nil},
		{"", []string{""}, []string{".", "a"}},
		{"*", []string{"a", "*", "#"}, []string{"", "a.b", "."}},
		{"*.*", []string{"a.b", ".", "a.", ".b"}, []string{"a", ".."}},
		{"a.", []string{"a."}, []string{"a", "a.b", "a.."}},
		{".a", []string{".a"}, []string{"a", "b.a"}},
		{"a..b", []string{"a..b"}, []string{"a.b", "a.x.b"}},
		{"a.*.b", []string{"a..b", "a.x.b"}, []string{"a.b"}},
		{"#.a", []string{"a", "x.a", ".a", "a.a"}, []string{"", "a.x"}},
		{"#.#", []string{"", "a", "a.b"}, nil},
		{"#.*", []string{"a", "a.b"}, []string{""}},
		{"*.#", []string{"a", "a.b", "."}, []string{""}},
		{"#.*.#", []string{"a", "a.b.c"}, []string{""}},
		{"#.a.#", []string{"a", "x.a", "a.x", "x.a.x"}, []string{"", "x"}},
		{"a.#.b.#.c", []string{"a.b.c", "a.b.b.c.c", "a.x.b.y.z.c"}, []string{"a.c", "a.c.b", "a.b"}},
		{"#.b.*.c", []string{"b.x.c", "b.b.x.c", "a.b.b.c"}, []string{"b.c", "b.x.y.c"}},
		{"a#", []string{"a#"}, []string{"a", "ab"}},
		{"a.*b", []string{"a.*b"}, []string{"a.xb"}},
	}
	for _, test := range tests {
		for _, key := range test.matching {
			if got := match(t, "topic", bindingsWithKeys(test.pattern), key, nil); len(got) != 1 {
				t.Errorf("%q does not match %q", test.pattern, key)
			}
		}
		for _, key := range test.nonMatching {
			if got := match(t, "topic", bindingsWithKeys(test.pattern), key, nil); len(got) != 0 {
				t.Errorf("%q matches %q", test.pattern, key)
			}
		}
	}
}

// naiveMatch is the reference implementation of RabbitMQ's topic matching.
func naiveMatch(pattern, words []string) bool {
	switch {
	case len(pattern) == 0:
		return len(words) == 0
	case pattern[0] == "#":
		return naiveMatch(pattern[1:], words) || len(words) > 0 && naiveMatch(pattern, words[1:])
	case len(words) == 0:
		return false
	}
	return (pattern[0] == "*" || pattern[0] == words[0]) && naiveMatch(pattern[1:], words[1:])
}

func splitWords(key string) []string {
	if key == "" {
		return nil
	}
	return strings.Split(key, ".")
}

func TestTopicAgreesWithNaiveMatcher(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		word := rapid.SampledFrom([]string{"a", "b", "", "*", "#", "*", "#"})
		patterns := rapid.SliceOfN(rapid.SliceOfN(word, 0, 6), 1, 20).Draw(t, "patterns")
		bindings := make([]Binding[int], len(patterns))
		for i, p := range patterns {
			bindings[i] = Binding[int]{Key: strings.Join(p, "."), Dest: i}
		}
		minWords, maxWords := 0, 8
		if rapid.Bool().Draw(t, "long") {
			minWords, maxWords = 60, 140
			for i := range bindings { // the naive matcher is slow
				if CountHashes(bindings[i].Key) > HashesMax {
					bindings[i].Key = "#"
				}
			}
		}
		key := strings.Join(rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", ""}), minWords, maxWords).Draw(t, "key"), ".")
		want := []int{}
		for i := range bindings {
			if naiveMatch(splitWords(bindings[i].Key), splitWords(key)) {
				want = append(want, i)
			}
		}
		m := newTestMatcher(t, "topic", nil, bindings)
		got := []int{}
		m.Match(&fakeMessage{keys: []string{key}}, func(d int) { got = append(got, d) })
		slices.Sort(got)
		got = slices.Compact(got)
		if !slices.Equal(got, want) {
			t.Fatalf("key %q: got %v, want %v of %v", key, got, want, bindings)
		}
	})
}

// A backtracking matcher would take exponential time.
func TestTopicMatchDoesNotBacktrack(t *testing.T) {
	pattern := strings.Repeat("#.a.*.", 30) + "b"
	key := strings.TrimSuffix(strings.Repeat("a.", 127), ".")
	if got := match(t, "topic", bindingsWithKeys(pattern), key, nil); len(got) != 0 {
		t.Errorf("%q matches a key without the final word b", pattern)
	}
	if got := match(t, "topic", bindingsWithKeys(pattern), key+".b", nil); len(got) != 1 {
		t.Errorf("%q does not match a key that ends in b", pattern)
	}
}

func table(kv ...any) mq.Table {
	var t mq.Table
	for i := 0; i < len(kv); i += 2 {
		t = append(t, mq.Field{Key: kv[i].(string), Value: kv[i+1]})
	}
	return t
}

func TestHeadersMatch(t *testing.T) {
	tests := []struct {
		name    string
		args    mq.Table
		headers mq.Table
		want    bool
	}{
		{"all is the default", table("a", "1", "b", "2"), table("a", "1", "b", "2", "c", "3"), true},
		{"all requires every header", table("x-match", "all", "a", "1", "b", "2"), table("a", "1"), false},
		{"all requires equal values", table("x-match", "all", "a", "1"), table("a", "2"), false},
		{"all without conditions matches", nil, table("a", "1"), true},
		{"all without conditions matches a message without headers", table("x-match", "all"), nil, true},
		{"any accepts one matching header", table("x-match", "any", "a", "1", "b", "2"), table("b", "2"), true},
		{"any requires an equal value", table("x-match", "any", "a", "1", "b", "2"), table("a", "2", "b", "1"), false},
		{"any without conditions matches nothing", table("x-match", "any"), table("a", "1"), false},
		{"x- keys do not count for all", table("x-match", "all", "x-a", "1", "b", "2"), table("b", "2"), true},
		{"x- keys do not count for any", table("x-match", "any", "x-a", "1"), table("x-a", "1"), false},
		{"x- keys count for all-with-x", table("x-match", "all-with-x", "x-a", "1", "b", "2"), table("b", "2"), false},
		{"x- keys count for any-with-x", table("x-match", "any-with-x", "x-a", "1"), table("x-a", "1"), true},
		{"x-match itself never counts", table("x-match", "any-with-x"), table("x-match", "any-with-x"), false},
		{"a nil condition matches any value", table("a", nil), table("a", "whatever"), true},
		{"a nil condition requires the header", table("a", nil), table("b", "1"), false},
		{"a nil condition can satisfy any", table("x-match", "any", "a", nil), table("a", false), true},
		{"a condition with a value does not match a nil header", table("a", "1"), table("a", nil), false},
		{"keys are case-sensitive", table("A", "1"), table("a", "1"), false},
		{"the first of duplicate headers is used", table("a", "1"), table("a", "2", "a", "1"), false},
		{"an unknown x-match is all", table("x-match", "some", "a", "1", "b", "2"), table("a", "1"), false},
		{"integers of any width are equal", table("a", int8(5)), table("a", uint64(5)), true},
		{"integers with different values differ", table("a", int64(-1)), table("a", uint64(math.MaxUint64)), false},
		{"large unsigned numbers are equal", table("a", uint64(math.MaxUint64)), table("a", uint64(math.MaxUint64)), true},
		{"a float does not equal an integer", table("a", int32(2)), table("a", 2.0), false},
		{"a float of either width", table("a", float32(0.5)), table("a", 0.5), true},
		{"an integer does not equal a string", table("a", int32(5)), table("a", "5"), false},
		{"a number is not a boolean", table("a", int32(1)), table("a", true), false},
		{"booleans", table("a", true), table("a", true), true},
		{"bytes and string", table("a", []byte("x")), table("a", "x"), true},
		{"string and bytes", table("a", "x"), table("a", []byte("x")), true},
		{"times", table("a", time.Unix(5, 0)), table("a", time.Unix(5, 0).UTC()), true},
		{"different times", table("a", time.Unix(5, 0)), table("a", time.Unix(6, 0)), false},
		{"decimals", table("a", mq.Decimal{Scale: 2, Value: 314}), table("a", mq.Decimal{Scale: 2, Value: 314}), true},
		{"tables in any order", table("a", table("b", int8(1), "c", "2")), table("a", table("c", "2", "b", int64(1))), true},
		{"tables that differ", table("a", table("b", "1")), table("a", table("b", "2")), false},
		{"arrays", table("a", []any{"x", int8(1)}), table("a", []any{"x", int64(1)}), true},
		{"arrays in another order", table("a", []any{"x", "y"}), table("a", []any{"y", "x"}), false},
	}
	for _, test := range tests {
		for _, headers := range []mq.Table{test.headers, append(slices.Clone(test.headers), fillerHeaders()...)} {
			got := match(t, "headers", []Binding[int]{{Args: test.args}}, "", headers)
			if (len(got) == 1) != test.want {
				t.Errorf("%s: got %v, want %v (%d headers)", test.name, !test.want, test.want, len(headers))
			}
		}
	}
}

// fillerHeaders returns enough headers to exceed maxLinearSearch.
func fillerHeaders() (t mq.Table) {
	for i := range maxLinearSearch {
		t = append(t, mq.Field{Key: fmt.Sprintf("zz%d", i), Value: int32(i)})
	}
	return t
}

func TestHeadersMatchMessageWithoutHeaders(t *testing.T) {
	got := match(t, "headers", []Binding[int]{{Args: nil, Dest: 3}, {Args: table("a", "1"), Dest: 4}}, "", nil)
	if !slices.Equal(got, []int{3}) {
		t.Errorf("destinations = %v, want [3]", got)
	}
}

// fixedKeyMessage is a Message whose Keys method does not allocate.
type fixedKeyMessage struct {
	fakeMessage
	key [][]byte
}

func (m *fixedKeyMessage) Keys() [][]byte { return m.key }

func TestMatchAllocatesNothing(t *testing.T) {
	n := 0
	m := &fixedKeyMessage{key: [][]byte{[]byte("a.b.c")}, fakeMessage: fakeMessage{random: func(n int) int { return n - 1 }, localities: []Locality{Here, Here}}}
	hit := func(int) { n++ }
	for kind, bindings := range map[string][]Binding[int]{
		"direct":            bindingsWithKeys("a.b.c", "a"),
		"fanout":            bindingsWithKeys("", ""),
		"topic":             bindingsWithKeys("a.*.c", "#.c", "a.#", "#.b.#", "a.b.c", "*.*.*", "a.#.b.#"),
		"x-consistent-hash": {{Key: "1", To: "a"}, {Key: "2", To: "b"}},
		"x-modulus-hash":    bindingsWithKeys("", ""),
		"x-random":          bindingsWithKeys("", ""),
		"x-local-random":    bindingsWithKeys("", ""),
	} {
		x := newTestMatcher(t, kind, nil, bindings)
		if allocs := testing.AllocsPerRun(100, func() { x.Match(m, hit) }); allocs != 0 {
			t.Errorf("%s: %v allocations, want 0", kind, allocs)
		}
	}
	if n == 0 {
		t.Error("nothing matched")
	}
}

func BenchmarkMatch(b *testing.B) {
	var exact, patterns, args, hashBindings []Binding[int]
	for i := range 1000 {
		hashBindings = append(hashBindings, Binding[int]{Key: "1", To: fmt.Sprint("q", i), Dest: i})
		exact = append(exact, Binding[int]{Key: fmt.Sprintf("order.eu.%d", i), Dest: i})
		patterns = append(patterns, Binding[int]{Key: []string{"order.*.%d", "#.%d", "order.eu.%d", "order.%d.#"}[i%4], Dest: i})
		patterns[i].Key = fmt.Sprintf(patterns[i].Key, i)
		args = append(args, Binding[int]{Args: table("region", "eu", "id", int32(i)), Dest: i})
	}
	headers := table("region", "eu", "id", int64(4), "kind", "order")
	for _, c := range []struct {
		kind     string
		bindings []Binding[int]
	}{{"direct", exact}, {"topic", patterns}, {"headers", args}, {"x-consistent-hash", hashBindings[:10]}, {"x-consistent-hash", hashBindings}} {
		b.Run(fmt.Sprintf("%s-%d", c.kind, len(c.bindings)), func(b *testing.B) {
			x, n := newTestMatcher(b, c.kind, nil, c.bindings), 0
			m := &fixedKeyMessage{key: [][]byte{[]byte("order.eu.4")}, fakeMessage: fakeMessage{headers: headers}}
			hit := func(int) { n++ }
			b.ReportAllocs()
			for b.Loop() {
				x.Match(m, hit)
			}
			if n == 0 {
				b.Fatal("nothing matched")
			}
		})
	}
}

func FuzzTopic(f *testing.F) {
	f.Add("a.#.b", "a.x.b")
	f.Add("*.#", "..")
	f.Fuzz(func(t *testing.T, pattern, key string) {
		if strings.Count(pattern, "#") > 4 || len(key) > 64 {
			return // too slow for the naive matcher
		}
		got := false
		newTestMatcher(t, "topic", nil, bindingsWithKeys(pattern)).Match(&fakeMessage{keys: []string{key}}, func(int) { got = true })
		if want := naiveMatch(splitWords(pattern), splitWords(key)); got != want {
			t.Errorf("%q against %q: got %v, want %v", pattern, key, got, want)
		}
	})
}
