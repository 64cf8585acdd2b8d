package history

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/broker/route/loss"
	"warren/fsm/meta"
	"warren/internal/simtime"
	"warren/internal/wallclock"
	"warren/management/timeline"
	"warren/mq/basic"
	"warren/mq/format"
	"warren/node/disk"
	"warren/node/peers"
	"warren/storage/vfs"
)

type noPeers struct{ peers.Transport }

func (noPeers) Peers() []string { return nil }

func nowMs() int64 { return time.Now().UnixMilli() }

const alarmLimit = 50 << 20

func openRecorder(dir string, headroom uint64) *Recorder {
	view := meta.New().View() // a State belongs to one goroutine
	return Open(Config{
		NodeID:  "id",
		Dir:     dir,
		Files:   vfs.OS{},
		Peers:   noPeers{},
		Clock:   wallclock.Local(),
		View:    func() *meta.View { return view },
		Serving: func() bool { return true },
		Usage:   func(string, string) Usage { return Usage{} },
		Disk: func() disk.Space {
			return disk.Space{Free: alarmLimit + int64(headroom), Limit: alarmLimit, Size: 200 << 20}
		},
		Log: slog.New(slog.DiscardHandler),
	})
}

func (r *Recorder) expire(queue, id string, n int) {
	c := format.Encode("", queue, basic.Properties{Present: basic.HasMessageID, MessageID: id}, nil)
	for range n {
		r.Losses.AddMessage(loss.Subject{VHost: "/", Name: queue, Reason: "expired"}, c)
	}
	r.flush(context.Background())
}

func (r *Recorder) find(id string) timeline.RecordResult {
	return r.SearchRecords(context.Background(), timeline.RecordQuery{Search: timeline.Search{ID: id}})
}

func (r *Recorder) hasEvent(object string) bool {
	return slices.ContainsFunc(r.Events(0), func(e *timeline.Event) bool { return e.Object == object })
}

func fileSizes(t *testing.T, dir string) map[string]int64 {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(dir, "*"))
	sizes := map[string]int64{}
	for _, path := range paths {
		size, err := fileSize(vfs.OS{}, path)
		if err != nil {
			t.Fatal(err)
		}
		sizes[path] = size
	}
	return sizes
}

func TestTornTailCostsOnlyItsFrame(t *testing.T) {
	dir := t.TempDir()
	r := openRecorder(dir, 1<<30)
	r.expire("before", "before", 1)
	r.expire("torn", "torn", 1)
	for path, size := range fileSizes(t, dir) {
		err := os.Truncate(path, size-3)
		if err != nil {
			t.Fatal(err)
		}
	}
	openRecorder(dir, 1<<30).expire("after", "after", 1)
	r = openRecorder(dir, 1<<30)
	for name, want := range map[string]bool{"before": true, "torn": false, "after": true} {
		if r.hasEvent(name) != want || (len(r.find(name).Records) == 1) != want {
			t.Errorf("%s: event %v, records %v; want them kept: %v", name, r.hasEvent(name), r.find(name).Records, want)
		}
	}
}

func TestFloodOfRecordsIsBoundedAndReported(t *testing.T) {
	dir := t.TempDir()
	r := openRecorder(dir, 1<<30)
	r.expire("payments", "rare", 1)
	for range 6 {
		r.expire("cache", strings.Repeat("x", 30), 21_000)
	}
	var total int64
	for _, size := range fileSizes(t, dir) {
		total += size
	}
	if total > r.ringLimit() {
		t.Errorf("the files have %d bytes, want at most %d", total, r.ringLimit())
	}
	result, gaps := r.find("rare"), map[timeline.Kind]uint64{}
	for _, e := range result.Gaps {
		gaps[e.Kind] += e.Unrecorded
	}
	if len(result.Records) != 1 || fmt.Sprint(gaps) != "map[dropped:6000 omitted:0]" {
		t.Errorf("records %v, gaps %v", result.Records, gaps)
	}
}

func TestNothingIsWrittenNearTheDiskAlarm(t *testing.T) {
	dir := t.TempDir()
	r := openRecorder(dir, 1<<20)
	r.expire("q", "id", 1)
	if len(fileSizes(t, dir)) > 0 || !r.hasEvent("q") || len(r.find("id").Gaps) != 1 {
		t.Errorf("files %v, event %v, gaps %v", fileSizes(t, dir), r.hasEvent("q"), r.find("id").Gaps)
	}
}

func TestFloodOfEventsDisplacesItself(t *testing.T) {
	for name, flood := range map[string]func(i int64) (queue string, ageMs int64){
		"many queues at once":     func(i int64) (string, int64) { return fmt.Sprint(i), 0 },
		"a new queue each minute": func(i int64) (string, int64) { return fmt.Sprint(i), i * 61_000 },
		"one queue often":         func(i int64) (string, int64) { return "cache", i * 61_000 },
	} {
		r := openRecorder(t.TempDir(), 1<<30)
		add := func(queue string, ageMs int64) {
			subject := timeline.Subject{Kind: timeline.Dropped, Reason: "expired", Object: queue}
			r.events.add(timeline.Event{Facts: timeline.Facts{Subject: subject, BeginMs: nowMs() - ageMs}})
		}
		add("payments", (6 * 24 * time.Hour).Milliseconds())
		for i := range int64(6000) {
			add(flood(i))
		}
		omission := r.events.latest(timeline.Subject{Kind: timeline.Omitted, Reason: "dropped"})
		if !r.hasEvent("payments") || len(r.events.byID) > classBytes/eventBytes || omission == nil {
			t.Errorf("%s: the old event is kept: %v; %d events; omission %v", name, r.hasEvent("payments"), len(r.events.byID), omission)
		}
	}
}

func TestHistoryCoversAWeek(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		r := openRecorder(t.TempDir(), 1<<30)
		r.expire("old", "old", 1)
		time.Sleep(48 * time.Hour)
		r.expire("recent", "recent", 1)
		time.Sleep(timeline.Retention - time.Hour)
		old, recent := r.find("old"), r.find("recent")
		if len(old.Records)+len(old.Gaps) > 0 || len(recent.Records) != 1 || len(r.rare.parts) != 1 || r.hasEvent("old") || !r.hasEvent("recent") {
			t.Errorf("old %v, recent %v, files %v", old, recent, r.rare.parts)
		}
	})
}
