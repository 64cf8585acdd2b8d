package history

import (
	"strings"
	"testing"

	"warren/internal/simtime"
	"warren/management/timeline"
)

func TestPagesOfLargeRecordsOmitAndRepeatNothing(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		r := openRecorder(t.TempDir(), 1<<30)
		for range 3 { // all in one millisecond
			r.expire("q", strings.Repeat("\x00", 255), 700)
		}

		q := timeline.RecordQuery{Search: timeline.Search{Queue: "q", Limit: timeline.PageMax}}
		seen, pages := map[timeline.Cursor]int{}, 0
		for more := true; more; pages++ {
			page := r.SearchRecords(t.Context(), q)
			for _, m := range page.Records {
				seen[m.Cursor()]++
			}
			more, q.Before = page.More, page.Records[0].Cursor()
		}

		for at, n := range seen {
			if n > 1 {
				t.Fatalf("record %s was returned %d times", at, n)
			}
		}
		if len(seen) != 2100 || pages < 3 {
			t.Errorf("%d records in %d pages, want 2100 in pages that fit into a response", len(seen), pages)
		}
	})
}
