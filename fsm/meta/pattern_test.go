package meta

import (
	"regexp"
	"testing"

	"pgregory.net/rapid"
)

func TestLookAroundMatchesPCRE(t *testing.T) {
	for _, c := range []struct {
		pattern               string
		matching, nonMatching []string
	}{
		{`^(?!amq\.).*`, []string{"", "orders", "amqp"}, []string{"amq.direct", "amq."}},
		{`^(?!amq\.|(tmp|test)-).+$`, []string{"orders", "tmp"}, []string{"amq.x", "tmp-1", "test-1", ""}},
		{`^(?!a)(?!b).`, []string{"c", "ca"}, []string{"a", "bc", ""}},
		{`^(?!foo$).*$`, []string{"foo1", ""}, []string{"foo"}},
		{`^(?=.*-eu)(?!test).*-q$`, []string{"a-eu-q", "-eu-q"}, []string{"a-q", "test-eu-q"}},
		{`^.*(?<!\.dlq)$`, []string{"orders", "dlq"}, []string{"orders.dlq"}},
		{`(?<=-eu)$`, []string{"a-eu"}, []string{"-eu-a"}},
		{`^(?!amq\.).*(?<!_dlq)(?<!_retry)$`, []string{"orders"}, []string{"amq.x", "x_dlq", "x_retry"}},
		{`^((?!celery).)*$`, []string{"", "orders"}, []string{"celery", "a.celery.b"}},
		{`^(?:(?!a|b).)+$`, []string{"c"}, []string{"", "ca", "cb"}},
		{`(?i)^(?!AMQ).*`, []string{"x"}, []string{"amq", "Amqp"}},
		{`^(?![)(|\]]).*`, []string{"a"}, []string{")", "]a", "|"}},
		{`^(?!a\)).*`, []string{"a"}, []string{"a)"}},
	} {
		p, err := CompilePattern(c.pattern)
		if err != nil {
			t.Errorf("%s: %v", c.pattern, err)
			continue
		}
		for _, name := range c.matching {
			if !p.MatchString(name) {
				t.Errorf("%s does not match %q", c.pattern, name)
			}
		}
		for _, name := range c.nonMatching {
			if p.MatchString(name) {
				t.Errorf("%s matches %q", c.pattern, name)
			}
		}
	}
}

func TestUnsupportedLookAroundRejected(t *testing.T) {
	for _, pattern := range []string{
		`a(?!b)`, `^a(?!b)c`, `^(?!a)b|c`, `(?<!a)b`, `^(b(?<!a))$`, `^(?!a`, `^(?!a)+b`, `^(?!(a).*\1)`, `(?m)^(?!a)b`, `(?m)b(?<!a)$`,
		`^((?!a).b)*$`, `^((?!a*).)*$`, `^(?!\Q)\E).*`, `^(?!a)(?i)b`, `(`, `\`,
	} {
		if p, err := CompilePattern(pattern); err == nil {
			t.Errorf("CompilePattern(%s) = %+v, want an error", pattern, p)
		}
	}
}

// The literal prefix check must not change the result.
func TestPatternMatchesRegexp(t *testing.T) {
	part := rapid.SampledFrom([]string{"^", "$", "a", "b", "ab", "a*", "b?", "(a|b)", "|", "(?i)", "(?m)", ".", "[ab]", "\n", `\.`, "(ab)+", "a{2}"})
	name := rapid.StringOfN(rapid.SampledFrom([]rune("abAB.\n")), 0, 6, -1)
	rapid.Check(t, func(t *rapid.T) {
		text := ""
		for _, s := range rapid.SliceOfN(part, 0, 6).Draw(t, "pattern") {
			text += s
		}
		re, err := regexp.Compile(text)
		if err != nil {
			t.Skip()
		}
		p, err := CompilePattern(text)
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range rapid.SliceOfN(name, 1, 20).Draw(t, "names") {
			if got := p.MatchString(n); got != re.MatchString(n) {
				t.Fatalf("pattern %q: MatchString(%q) = %v, but package regexp disagrees", text, n, got)
			}
		}
	})
}
