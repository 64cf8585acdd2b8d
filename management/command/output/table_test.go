package output

import (
	"encoding/json"
	"testing"
)

func TestCellMatchesRabbitmqctl(t *testing.T) {
	for want, v := range map[string]any{
		"": nil, "a\tb": "a\tb", "3": json.Number("3"), "true": true, "[]": []any{}, "[a, b]": []any{"a", "b"}, `[{"a",[{"b",true}]},{"k","v"}]`: map[string]any{"k": "v", "a": map[string]any{"b": true}},
		`[{"x-max-length",7},{"x-queue-type","quorum"}]`: []any{[]any{"x-max-length", "signedint", json.Number("7")}, []any{"x-queue-type", "longstr", "quorum"}},
	} {
		if want == "a\tb" {
			want = `"a\tb"` // a name must not look like two columns
		}
		if got := Cell(v); got != want {
			t.Errorf("%v: got %s, want %s", v, got, want)
		}
	}
}
