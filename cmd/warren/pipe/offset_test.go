package pipe

import (
	"testing"
	"time"

	"warren/internal/typed"
)

func TestOffsetIsAPositionOrATime(t *testing.T) {
	now := time.Date(2026, 3, 11, 9, 0, 0, 0, time.UTC)
	for text, want := range map[string]any{
		"first": "first", "12": int64(12), "1Y": "1Y", "1h": "1h",
		"90min": now.Add(-90 * time.Minute), "yesterday": now.Add(-33 * time.Hour), "2026-03-11T09:00:00Z": now,
	} {
		if args, err := readOffset(text, now); err != nil || args[0].Value != want {
			t.Errorf("%s = %v, %v, want %v", text, args, err, want)
		}
	}
}

func TestOffsetInMinutesOrMonthsIsRefused(t *testing.T) {
	if _, err := readOffset("30M", time.Now()); !typed.IsAmbiguous(err) {
		t.Errorf("got %v", err)
	}
}
