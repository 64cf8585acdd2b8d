package pipe

import (
	"fmt"
	"io"
	"iter"
	"strings"
	"testing"
	"testing/iotest"
)

func describeRecords(records iter.Seq2[record, error]) (text string) {
	for r, err := range records {
		if err != nil {
			r.text = []byte(err.Error())
		}
		text += fmt.Sprintf("%d:%s|", r.line, r.text)
	}
	return text
}

func TestInputLines(t *testing.T) {
	long := strings.Repeat("x", 3*readBytes)
	for _, c := range []struct {
		in   io.Reader
		want string
	}{
		{strings.NewReader("\ufeffa\r\n\r\n\ufeffb\rc\nd"), "1:a|2:|3:\ufeffb\rc|4:d|"},
		{strings.NewReader("\ufeff"), ""},
		{strings.NewReader("\ufeffa\r\rb\r"), "1:a|2:|3:b|"},
		{strings.NewReader(long + "\rb"), "1:" + long + "|2:b|"},
		{strings.NewReader("a\rb\nc\rd"), "1:a\rb|2:c\rd|"},
		{strings.NewReader(long + "\nb\n"), "1:" + long + "|2:b|"},
		{strings.NewReader("\xff\xfea\x00\n\x00"), "1:the input is UTF-16: convert it to UTF-8|"},
		{io.MultiReader(strings.NewReader("a\npart"), iotest.ErrReader(io.ErrNoProgress)), "1:a|2:" + io.ErrNoProgress.Error() + "|"},
	} {
		if got := describeRecords(inputLines(c.in)); got != c.want {
			t.Errorf("got %.80q, want %.80q", got, c.want)
		}
	}
}

func TestJSONInputAsWindowsSavesIt(t *testing.T) {
	for _, text := range []string{"\ufeff{}\r\n\ufeff{}\r\n", "\xff\xfe{\x00}\x00\r\x00\n\x00{\x00}\x00"} {
		if got := describeRecords(jsonObjects(strings.NewReader(text))); got != "1:{}|2:{}|" {
			t.Errorf("%q is read as %q", text, got)
		}
	}
}
