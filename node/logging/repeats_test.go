package logging

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"warren/internal/simtime"
)

func TestRepeatedWarningsAreSummarised(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var console strings.Builder
		h := NewHandler(new(slog.LevelVar))
		h.Configure(slog.LevelInfo, Options{}, &console, nil)
		log := slog.New(h)
		for i := range 1000 {
			log.Info("opened")
			log.With("conn", i).Warn("refused")
		}
		log.Warn("other")
		time.Sleep(2 * repeatPeriod)
		log.Warn("refused", "conn", "later")
		for text, want := range map[string]int{"opened": 1000, "refused": repeatsMax + 2, "other": 1, "conn=999 repeated=900": 1} {
			got := strings.Count(console.String(), text)
			if got != want {
				t.Errorf("%q is logged %d times, want %d", text, got, want)
			}
		}
	})
}
