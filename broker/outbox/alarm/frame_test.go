package alarm

import (
	"testing"

	"warren/internal/fields"
	"warren/mq"
)

func TestFrameCarriesResourcesWhateverItsText(t *testing.T) {
	for _, want := range []mq.Alarm{{}, {Memory: true, Text: "queue 'disk' is large"}, {Disk: true, Text: "memory"}, {Memory: true, Disk: true, Text: "both"}} {
		frame := encodeFrame(want)[1:]
		p := fields.Read(frame)
		if got := decodeFrame(&p); got != want || p.Done() != nil {
			t.Errorf("decoded %+v (%v), want %+v", got, p.Done(), want)
		}

		older := fields.Read(frame)
		if got := older.Text(); got != want.Text || older.Err() != nil {
			t.Errorf("an older node reads %q (%v), want %q", got, older.Err(), want.Text)
		}
	}
}

func TestFrameOfOlderNode(t *testing.T) {
	for _, want := range []mq.Alarm{
		{},
		{Memory: true, Text: "low on memory: 700 MiB used, the limit is 600 MiB"},
		{Disk: true, Text: "low on disk: 3 inodes free, the minimum is 128"},
		{Memory: true, Disk: true, Text: "low on memory, and the current amount cannot be read; low on disk: 1 MiB free, the minimum is 50 MiB"},
	} {
		p := fields.Read(fields.AppendString(nil, want.Text))
		if got := decodeFrame(&p); got != want || p.Err() != nil {
			t.Errorf("decoded %+v (%v), want %+v", got, p.Err(), want)
		}
	}
}
