package logging

import (
	"compress/gzip"
	"encoding/json"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestRecordsAreFilteredByOutputAndCategory(t *testing.T) {
	var console, file strings.Builder
	level := new(slog.LevelVar)
	h := NewHandler(level)
	log := slog.New(h)
	conn := log.With("conn", 1)
	h.Configure(slog.LevelWarn, Options{FileLevel: new(slog.LevelDebug), Categories: map[string]slog.Level{Connection: slog.LevelError}}, &console, &file)
	level.Set(slog.LevelWarn)
	log.Debug("a")
	log.Warn("b")
	conn.Warn("c")
	conn.Error("d")
	conn.Warn("e", "chan", 1)
	level.Set(slog.LevelInfo) // as set_log_level does
	conn.Info("f")
	log.Debug("g")
	messages := func(b *strings.Builder) string {
		return regexp.MustCompile(`.* msg=(\w).*\n`).ReplaceAllString(b.String(), "$1")
	}
	if messages(&console) != "bdef" || messages(&file) != "abdef" {
		t.Errorf("console messages = %q, file messages = %q; want bdef and abdef", messages(&console), messages(&file))
	}
}

func TestJSONFieldsMatchRabbitMQ(t *testing.T) {
	var console strings.Builder
	h := NewHandler(new(slog.LevelVar))
	h.Configure(slog.LevelInfo, Options{ConsoleJSON: true}, &console, nil)
	slog.New(h).With("node", "n").Warn("slow", "after", time.Second)
	var got map[string]string
	err := json.Unmarshal([]byte(console.String()), &got)
	if want := map[string]string{"time": got["time"], "level": "warning", "msg": "slow", "node": "n", "after": "1s"}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %s, %v", &console, err)
	}
}

func TestScheduleNext(t *testing.T) {
	thursday := time.Date(2024, 2, 15, 10, 30, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"$H30": "02-15 11:30", "$H45": "02-15 10:45", "$D0": "02-16 00:00", "$D23H5": "02-15 23:05",
		"$W0D23": "02-18 23:00", "$W4": "02-22 00:00", "$M1D0": "03-01 00:00", "$MLD6": "02-29 06:00", "$M31": "03-31 00:00",
	} {
		s, err := ParseSchedule(text)
		if got := s.next(thursday).Format("01-02 15:04"); err != nil || got != want {
			t.Errorf("%s: got %s, %v, want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"$", "daily", "$D24", "$W7", "$M0"} {
		if _, err := ParseSchedule(text); err == nil {
			t.Errorf("ParseSchedule(%q) succeeded, want an error", text)
		}
	}
}

func TestFileRotation(t *testing.T) {
	for name, c := range map[string]struct {
		rotation Rotation
		want     map[string]string
	}{
		"never":      {Rotation{Count: 2}, map[string]string{"log": "abcdefg"}},
		"by size":    {Rotation{Bytes: 2, Count: 2}, map[string]string{"log": "g", "log.0": "ef", "log.1": "cd"}},
		"no archive": {Rotation{Bytes: 2}, map[string]string{"log": "g"}},
		"compressed": {Rotation{Bytes: 2, Count: 2, Compress: true}, map[string]string{"log": "g", "log.0.gz": "ef", "log.1.gz": "cd"}},
		"by date":    {Rotation{Schedule: "$D0", Count: 5}, map[string]string{"log": "efg", "log.0": "abcd"}},
	} {
		dir := t.TempDir()
		f, err := Open(filepath.Join(dir, "log"), c.rotation)
		if err != nil {
			t.Fatal(err)
		}
		now := time.Now().Add(-time.Minute)
		f.now = func() time.Time { return now }
		for _, line := range "abcdefg" {
			if line == 'e' {
				now = now.Add(48 * time.Hour)
			}
			if _, err := f.Write([]byte{byte(line)}); err != nil {
				t.Fatal(err)
			}
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		if got := readLogFiles(t, dir); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func readLogFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		b, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if z, gzipErr := gzip.NewReader(strings.NewReader(string(b))); gzipErr == nil {
			b, err = io.ReadAll(z)
		}
		if err != nil {
			t.Fatal(err)
		}
		all[e.Name()] = string(b)
	}
	return all
}
