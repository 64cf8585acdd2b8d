package exchange

import (
	"fmt"
	"strings"
	"testing"
)

// overlappingPatterns returns families of highly ambiguous patterns, each with a worst-case key.
func overlappingPatterns() map[string]struct {
	patterns []string
	key      string
} {
	type family = struct {
		patterns []string
		key      string
	}
	families := map[string]family{}
	add := func(name, key string, pattern func(i int) string) {
		f := family{key: key}
		for i := 0; len(f.patterns) < 10000; i++ {
			if p := pattern(i); len(p) <= 255 {
				f.patterns = append(f.patterns, p)
			}
		}
		families[name] = f
	}
	longKey := "x.y" + strings.Repeat(".a", 120) // contains x and y, but never in a matching position
	// starOrA returns the i-th of the 2^n patterns whose n words are each '*' or 'a'.
	starOrA := func(i, n int) string {
		words := make([]string, n)
		for w := range words {
			words[w] = []string{"a", "*"}[i>>w&1]
		}
		return strings.Join(words, ".")
	}
	add("stars around hashes", longKey, func(i int) string {
		return strings.Repeat("*.", i/2%100) + "#." + strings.Repeat("*.", 1+i/200) + "#." + []string{"x", "y"}[i%2]
	})
	add("a or star words, then a hash", longKey, func(i int) string { return starOrA(i, 14) + ".#.x" })
	add("a or star words between a hash and a literal", longKey, func(i int) string { return "#." + starOrA(i, 14) + ".x" })
	add("a or star words at the end", longKey, func(i int) string { return "#." + starOrA(i, 14) })
	add("pattern needs one more word than a long key has", "b"+strings.Repeat(".a", 120)+".x", func(i int) string { return "#." + starOrA(i, 14) + ".x.*" })
	add("pattern needs one more word than a short key has", strings.Repeat("a.", 60)+"x", func(i int) string { return "#." + starOrA(i, 14) + ".x.*" })
	numbers := make([]string, 90)
	for i := range numbers {
		numbers[i] = fmt.Sprint(i)
	}
	add("pairs from many distinct words", strings.Join(numbers, "."), func(i int) string { return fmt.Sprintf("#.%d.#.%d.*", i/90%90, i%90) + strings.Repeat(".*", i/8100) })
	add("all words differ", "w0.w1.w2.w3.w4.w5.w6.w7.w8.w9", func(i int) string { return fmt.Sprintf("#.w%d.#.w%d", i/100, i%100) })
	return families
}

// The test counts visited nodes, because the time depends on the machine. BenchmarkOverlap measures the time.
func TestOverlappingPatternsAreVisitedOnce(t *testing.T) {
	for name, f := range overlappingPatterns() {
		visited := newTestMatcher(t, "topic", nil, bindingsWithKeys(f.patterns...)).(Patterns[int]).MatchKey([]byte(f.key), func(int) {})
		if limit := 4 * len(f.patterns); visited > limit {
			t.Errorf("%s: visited %d trie nodes for %d patterns, want at most 4 per pattern", name, visited, len(f.patterns))
		}
	}
}

func BenchmarkOverlap(b *testing.B) {
	for name, f := range overlappingPatterns() {
		x := newTestMatcher(b, "topic", nil, bindingsWithKeys(f.patterns...)).(Patterns[int])
		b.Run(name, func(b *testing.B) {
			visited := 0
			for b.Loop() {
				visited = x.MatchKey([]byte(f.key), func(int) {})
			}
			b.ReportMetric(float64(visited), "nodes")
		})
	}
}
