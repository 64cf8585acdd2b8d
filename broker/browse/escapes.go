package browse

import (
	"bytes"
	"encoding/hex"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// bodyContains reports whether text is in a body, as it is or with the escapes of JSON. Many libraries write "ü" as \u00fc.
func bodyContains(body, text []byte) bool {
	return bytes.Contains(body, text) || bytes.IndexByte(body, '\\') >= 0 && containsEscaped(body, text)
}

// unescapeWindowBytes bounds the memory of a search, whatever the size of the body.
const unescapeWindowBytes = 4 << 10

// containsEscaped does not need valid JSON: a backslash that begins no escape stands for itself.
func containsEscaped(body, text []byte) bool {
	window := make([]byte, 0, unescapeWindowBytes)
	for len(body) > 0 {
		overlap := min(len(window), len(text)-1)
		window = append(window[:0], window[len(window)-overlap:]...)

		for len(body) > 0 && len(window) < overlap+unescapeWindowBytes-utf8.UTFMax {
			if r, size := readEscape(body); size > 0 {
				window, body = utf8.AppendRune(window, r), body[size:]
			} else {
				window, body = append(window, body[0]), body[1:]
			}
		}
		if bytes.Contains(window, text) {
			return true
		}
	}
	return false
}

// readEscape returns the size 0 unless b begins with an escape.
func readEscape(b []byte) (r rune, size int) {
	const letters, meanings = `"\/bfnrt`, "\"\\/\b\f\n\r\t"
	if len(b) < 2 || b[0] != '\\' {
		return 0, 0
	}
	if i := strings.IndexByte(letters, b[1]); i >= 0 {
		return rune(meanings[i]), 2
	}

	r, size = readCodeUnit(b)
	if utf16.IsSurrogate(r) {
		low, lowSize := readCodeUnit(b[size:])
		return utf16.DecodeRune(r, low), size + lowSize
	}
	return r, size
}

func readCodeUnit(b []byte) (r rune, size int) {
	const escapeBytes = len(`\u0000`)
	if len(b) < escapeBytes || b[0] != '\\' || b[1] != 'u' {
		return 0, 0
	}

	var unit [2]byte
	if _, err := hex.Decode(unit[:], b[2:escapeBytes]); err != nil {
		return 0, 0
	}
	return rune(unit[0])<<8 | rune(unit[1]), escapeBytes
}
