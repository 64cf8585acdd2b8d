package jsonnumber

import (
	"encoding/json"
	"testing"
)

func TestNormalize(t *testing.T) {
	for text, want := range map[string]string{"10.0": "10", "1e1": "10", "1.5E3": "1500", "-3.00": "-3", "-0.0": "0"} {
		if got := Normalize(text); got != want {
			t.Errorf("%s became %s, want %s", text, got, want)
		}
	}
}

func TestNormalizeKeepsOtherTexts(t *testing.T) {
	for _, text := range []string{"", "007", "10.5", "1e-1", "1e300", "1e999", "9007199254740993", "9007199254740993.0", "true", `"10.0"`} {
		if got := Normalize(text); got != text {
			t.Errorf("%s became %s", text, got)
		}
	}
}

func TestIntRefusesFraction(t *testing.T) {
	var n Int
	if err := json.Unmarshal([]byte("10.5"), &n); err == nil {
		t.Errorf("10.5 was read as %d", n)
	}
}
