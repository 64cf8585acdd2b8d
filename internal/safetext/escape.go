// Package safetext makes text from users and from the configuration safe to show: it escapes the
// characters that terminals act on, and masks passwords in URLs.
package safetext

import (
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"
)

// Escape returns b with control characters other than tab and line feed, bidirectional controls and Unicode
// line separators written as \uXXXX, and invalid UTF-8 as \xXX. Compact JSON can have these characters only
// inside strings, where the escapes have the same meaning, so it stays valid and keeps its value.
func Escape(b []byte) []byte {
	var out []byte
	copiedUpTo := 0
	for i := 0; i < len(b); {
		r, n := utf8.DecodeRune(b[i:])
		switch {
		case r == utf8.RuneError && n == 1:
			out, copiedUpTo = fmt.Appendf(append(out, b[copiedUpTo:i]...), `\x%02x`, b[i]), i+n
		case needsEscape(r):
			out, copiedUpTo = fmt.Appendf(append(out, b[copiedUpTo:i]...), `\u%04x`, r), i+n
		}
		i += n
	}
	if copiedUpTo == 0 {
		return b
	}
	return append(out, b[copiedUpTo:]...)
}

func needsEscape(r rune) bool {
	if unicode.IsControl(r) {
		return r != '\t' && r != '\n'
	}
	return r >= utf8.RuneSelf && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// Writer escapes what is written to it. A character that is split between two writes counts as
// invalid UTF-8.
type Writer struct{ To io.Writer }

// Write writes Escape(b).
func (w Writer) Write(b []byte) (int, error) {
	if _, err := w.To.Write(Escape(b)); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Message prepares an error or a line of a log for display: it applies Redact and Escape.
func Message(text string) string { return string(Escape([]byte(Redact(text)))) }
