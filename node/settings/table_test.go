package settings

import (
	"strings"
	"testing"
)

func TestRowsAreWellFormed(t *testing.T) {
	seen := map[string]bool{}
	for _, row := range NewReader(&Config{}).Rows {
		names := strings.Fields(row.Aliases + " " + row.Env + " " + row.Flag)
		for _, name := range append(names, row.Key) {
			if seen[name] && row.Text != "" {
				t.Errorf("%s is in two rows", name)
			}
			seen[name] = true
		}
		if row.Flag != "" && (row.Help == "" || row.Env == "") {
			t.Errorf("--%s has no help or no variable", row.Flag)
		}
		placeholders := 0
		for _, rest, found := cutPlaceholder(row.Key); found; _, rest, found = cutPlaceholder(rest) {
			placeholders++
		}
		if placeholders != len(row.Value.accepts) || placeholders > 0 && row.Env != "" {
			t.Errorf("%s has %d placeholders, but its value takes %d names, and its variables are %q", row.Key, placeholders, len(row.Value.accepts), row.Env)
		}
	}
}

func TestParseDuration(t *testing.T) {
	for v, want := range map[string]int64{"1500": 1500, "1500ms": 1500, "1.5s": 1500, "1H30M": 5400000, "1w2d": 777600000, "1f": 1209600000, "0": 0} {
		if got, err := parsePolicyMs(v); err != nil || got != want {
			t.Errorf("%s = %d ms (%v), want %d", v, got, err, want)
		}
	}
	for _, v := range []string{"", "-1", "1x", "s", "1.s", "1e9d", "99999999999999999999w"} {
		if got, err := parsePolicyMs(v); err == nil {
			t.Errorf("%q = %d ms, want an error", v, got)
		}
	}
}
