package alarm

import (
	"testing"

	"warren/internal/fields"
	"warren/mq"
)

func TestFrameCarriesResourcesWhateverItsText(t *testing.T) {
	for _, want := range []mq.Alarm{{}, {Memory: true, Text: "queue 'disk' is large"}, {Disk: true, Text: "memory"}, {Memory: true, Disk: true, Text: "both"}} {
		var got mq.Alarm
		if err := fields.DecodeAll(encodeFrame(want)[1:], frameLayout(&got)); got != want || err != nil {
			t.Errorf("decoded %+v (%v), want %+v", got, err, want)
		}
	}
}
