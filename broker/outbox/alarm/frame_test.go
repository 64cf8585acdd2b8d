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
	}
}
