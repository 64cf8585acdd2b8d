package browse

import (
	"strings"
	"testing"
)

func TestBodyContainsEscapedText(t *testing.T) {
	for _, c := range []struct {
		body, text string
		want       bool
	}{
		{`{"name":"M\u00fcller"}`, "Müller", true},
		{`{"name":"M\u00FCller"}`, `M\u00FCller`, true},
		{`"\ud83d\ude00 a\/b \"c\""`, `😀 a/b "c"`, true},
		{`M\\u00fcller`, "Müller", false},
		{`M\u00fcller`, "Muller", false},
		{`\x \u12 \ud83d\`, "ü", false},
	} {
		for _, padding := range []int{0, unescapeWindowBytes - 16, unescapeWindowBytes - 6} {
			if got := bodyContains([]byte(strings.Repeat(" ", padding)+c.body), []byte(c.text)); got != c.want {
				t.Errorf("%q in %s after %d bytes = %v, want %v", c.text, c.body, padding, got, c.want)
			}
		}
	}
}
