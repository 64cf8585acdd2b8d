package amqp10

import (
	"bytes"
	"encoding/hex"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"warren/mq"
	"warren/mq/basic"
)

// readRecording returns the rows of a testdata file with conversions recorded from RabbitMQ.
func readRecording(t testing.TB, name string) (rows [][]string) {
	text, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if line[0] != '#' {
			rows = append(rows, strings.Split(strings.TrimSpace(line), "|"))
		}
	}
	return rows
}

func unhex(t testing.TB, s string) []byte {
	b, err := hex.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestToContentEqualsRabbitMQ(t *testing.T) {
	for _, row := range readRecording(t, "to-0-9-1.txt") {
		t.Run(row[0], func(t *testing.T) {
			p, err := basic.Parse(unhex(t, row[4]))
			if err != nil {
				t.Fatal(err)
			}
			// The offset header is added on delivery, not by the conversion.
			p.Headers = slices.DeleteFunc(p.Headers, func(f mq.Field) bool { return f.Key == mq.StreamOffsetHeader })
			if row[0] == "both" { // RabbitMQ forwards a BCC that it would reject from a publisher
				p.Headers = slices.DeleteFunc(p.Headers, func(f mq.Field) bool { return f.Key == "BCC" })
			}
			if len(p.Headers) == 0 {
				p.Present &^= basic.HasHeaders
			}
			want := encode091(row[2], row[3], p, unhex(t, row[5]))
			if got := ToContent(unhex(t, row[1]), "s"); !bytes.Equal(got, want) {
				t.Errorf("got  %q\nwant %q", got, want)
			}
		})
	}
}

func TestAppendMessageEqualsRabbitMQ(t *testing.T) {
	for _, row := range readRecording(t, "to-1-0.txt") {
		t.Run(row[0], func(t *testing.T) {
			c := append(mq.NewContent("amq.direct", "key", unhex(t, row[1]), 0), unhex(t, row[2])...)
			want := append([]byte("before"), unhex(t, row[3])...)
			if got := AppendMessage([]byte("before"), c); !bytes.Equal(got, want) {
				t.Errorf("got  %q\nwant %q", got, want)
			}
		})
	}
}

func TestQueuedMessageEqualsRabbitMQ(t *testing.T) {
	for _, row := range readRecording(t, "through-queue.txt") {
		t.Run(row[0], func(t *testing.T) {
			c := mustStore(t, unhex(t, row[1]), "", "format-q")
			h := ReadHead(c)
			if got, want := basic.Append(nil, h.Convert()), unhex(t, row[2]); !bytes.Equal(got, want) || !bytes.Equal(c.Body(), unhex(t, row[3])) {
				t.Errorf("AMQP 0-9-1: got %q with the body %q\nwant %q", got, c.Body(), want)
			}
			got, want := splitDelivery(t, AppendMessage(nil, c)), splitDelivery(t, unhex(t, row[4]))
			if !reflect.DeepEqual(got, want) {
				t.Errorf("AMQP 1.0:\ngot  %+v\nwant %+v", got, want)
			}
		})
	}
}
