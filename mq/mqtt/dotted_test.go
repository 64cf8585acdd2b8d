package mqtt

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"warren/mq/format"
)

func TestRespell(t *testing.T) {
	for _, tt := range []struct {
		key, filter string
		sparkplug   bool
		want        string
	}{
		{"h.10.0.7.cmd", "h/10.0.7/cmd", false, "h/10.0.7/cmd"},
		{"h.v1.2.a.b", "+/v1.2/#", false, "h/v1.2/a/b"},
		{"v1.2", "v1.2/#", false, "v1.2"},
		{"a.b.c.d", "+/c.d", false, ""},
		{"a.b", "a.*", false, ""},
		{"$SYS.a.b", "+/a.b", false, ""},
		{"spBv1.0.g", "spBv1.0/#", false, "spBv1.0/g"},
		{"spBv1.0.g", "spBv1.0/#", true, ""},
		{"spBv1___0.g.1", "spBv1.0/g.1", true, "spBv1.0/g.1"},
		{"spBv1___0.g.1", "spBv1.0.g/1", true, ""},
	} {
		got, ok := KeyFormat{Sparkplug: tt.sparkplug}.Respell(TopicOfKey(tt.key), tt.filter)
		if got != tt.want || ok != (tt.want != "") {
			t.Errorf("%+v: got %q, %v", tt, got, ok)
		}
	}
}

func TestKeyMatchesTheFiltersWhoseBindingKeysMatchIt(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	draw := func(choices ...string) string {
		parts := make([]string, 1+rnd.IntN(4))
		for i := range parts {
			parts[i] = choices[rnd.IntN(len(choices))]
		}
		return strings.Join(parts, "/")
	}
	var trie Trie[string]
	for range 3000 {
		filter := draw("a", "b", "", "a.b", "b.a.a", "a.", ".", "+", "#")
		if CheckFilter(filter) == nil {
			trie.Put(filter, filter)
		}
		trie.Delete(draw("a", "a.b", "+"))
		topic := draw("a", "b", "", "a/b")
		var got, want []string
		trie.Match(topic, func(f string) { got = append(got, f) })
		trie.MatchDotted(topic, func(f, _ string) { got = append(got, f) })
		for f := range trie.All() {
			if Match(strings.ReplaceAll(f, ".", "/"), topic) {
				want = append(want, f)
			}
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Fatalf("%q matches %q, want %q", topic, got, want)
		}
	}
}

func TestExactTopicEndsWithItsKey(t *testing.T) {
	c := WithExactTopic((&Message{Topic: "a/b"}).Encode("x"))
	if !HasExactTopic(c) || Topic(c) != "a/b" {
		t.Errorf("the topic %q is not exact", Topic(c))
	}
	if HasExactTopic(format.WithAddress(c, "x", "c.d")) {
		t.Error("a new routing key counts as an exact topic")
	}
}
