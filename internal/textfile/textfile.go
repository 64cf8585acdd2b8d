// Package textfile reads hand-edited text files of bounded size, in UTF-8 or UTF-16.
package textfile

import (
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Read reads a whole file. It fails if the file is larger than bytesMax.
func Read(path string, bytesMax int64) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.Size() > bytesMax {
		return nil, fmt.Errorf("%s: %d bytes long, the limit is %d", path, info.Size(), bytesMax)
	}
	return os.ReadFile(path)
}

// Text returns the content of a text file. It removes a byte order mark, and converts the UTF-16 that Windows tools write.
// Other bytes stay as they are.
func Text(b []byte) string {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), b) // neither transformer fails
	return string(text)
}

// NewReader is like Text, for a stream. Its first read waits for three bytes.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// Decode is like Text, but fails unless the result is UTF-8. A NUL is taken for UTF-16 without a byte order mark.
func Decode(b []byte) (string, error) {
	text, number := Text(b), 0
	for line := range strings.Lines(text) {
		number++
		if !utf8.ValidString(line) || strings.Contains(line, "\x00") {
			return "", fmt.Errorf("line %d has characters of another encoding than UTF-8: save the file as UTF-8", number)
		}
	}
	return text, nil
}
