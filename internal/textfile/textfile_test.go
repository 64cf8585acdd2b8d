package textfile

import (
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"
)

func TestDecodeUnicodeEncodings(t *testing.T) {
	const text = "{\"name\": \"Grüße \U0001f407\"}\r\n"
	encode := func(bom string, order binary.AppendByteOrder) []byte {
		b := []byte(bom)
		for _, u := range utf16.Encode([]rune(text)) {
			b = order.AppendUint16(b, u)
		}
		return b
	}
	for name, b := range map[string][]byte{
		"UTF-8": []byte(text), "UTF-8 with BOM": []byte("\xef\xbb\xbf" + text),
		"UTF-16 LE": encode("\xff\xfe", binary.LittleEndian), "UTF-16 BE": encode("\xfe\xff", binary.BigEndian),
	} {
		if got, err := Decode(b); got != text || err != nil {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func TestDecodeNamesTheLineWithAnotherEncoding(t *testing.T) {
	for text, want := range map[string]string{"a\nGr\xfc\xdfe": "line 2", "{\x00}\x00": "line 1"} {
		if _, err := Decode([]byte(text)); err == nil || !strings.HasPrefix(err.Error(), want+" has characters of another encoding") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
