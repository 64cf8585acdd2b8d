package embedded

import (
	"bytes"
	"compress/gzip"
	"testing"
)

func TestTextIsTheSameInBothForms(t *testing.T) {
	for _, text := range []string{"", "\x1f", "export const ä = 1;\n"} {
		var compressed bytes.Buffer
		w := gzip.NewWriter(&compressed)
		w.Write([]byte(text))
		w.Close()
		for _, file := range [][]byte{[]byte(text), compressed.Bytes()} {
			if got := Text(file); string(got) != text {
				t.Errorf("Text(%q) = %q, want %q", file, got, text)
			}
		}
	}
}
