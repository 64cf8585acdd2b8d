// Package textfile reads hand-edited text files of bounded size, in UTF-8 or UTF-16.
package textfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"unicode/utf16"
	"unicode/utf8"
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

// Decode returns the content of a text file as UTF-8. It removes a byte order mark, and converts UTF-16,
// which Windows tools write.
func Decode(b []byte) (string, error) {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(b, []byte("\xff\xfe")):
		order, b = binary.LittleEndian, b[2:]
	case bytes.HasPrefix(b, []byte("\xfe\xff")):
		order, b = binary.BigEndian, b[2:]
	case len(b) > 1 && b[0] != 0 && b[1] == 0:
		order = binary.LittleEndian
	case len(b) > 1 && b[0] == 0:
		order = binary.BigEndian
	}
	if order != nil {
		units := make([]uint16, len(b)/2)
		for i := range units {
			units[i] = order.Uint16(b[2*i:])
		}
		b = []byte(string(utf16.Decode(units)))
	}
	b = bytes.TrimPrefix(b, []byte("\xef\xbb\xbf"))
	for pos := 0; pos < len(b); {
		r, size := utf8.DecodeRune(b[pos:])
		if r == utf8.RuneError && size < 2 {
			return "", fmt.Errorf("line %d has characters of another encoding than UTF-8: save the file as UTF-8", 1+bytes.Count(b[:pos], []byte("\n")))
		}
		pos += size
	}
	return string(b), nil
}
