package server

import (
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"warren/node/settings"
)

// logMessages returns the concatenated msg fields of a log.
func logMessages(log string) string {
	return regexp.MustCompile(`.* msg=(.*)\n`).ReplaceAllString(log, "$1")
}

func TestConsoleLogToStdout(t *testing.T) {
	var stdout, stderr strings.Builder
	out, cfg := newLogOutputSet(&stdout, &stderr), settings.Config{}
	cfg.Log.Stdout = true
	if err := out.open(&cfg); err != nil {
		t.Fatal(err)
	}
	slog.New(out.handler).Info("a")
	if logMessages(stdout.String()) != "a" || stderr.Len() > 0 {
		t.Errorf("stdout = %q, stderr = %q", &stdout, &stderr)
	}
}

func TestLogDestinations(t *testing.T) {
	path := filepath.Join(t.TempDir(), "warren.log")
	var console strings.Builder
	out := newLogOutputSet(nil, &console)
	for _, c := range []struct {
		line          string
		cfg           settings.Config
		console, file string // cumulative contents
	}{
		{"a", settings.Config{}, "a", ""},
		{"b", settings.Config{LogFile: path}, "ab", "b"},
		{"c", settings.Config{LogFile: path, NoConsoleLog: true}, "ab", "bc"},
		{"d", settings.Config{}, "abd", "bc"},
	} {
		if err := out.open(&c.cfg); err != nil {
			t.Fatal(err)
		}
		slog.New(out.handler).Info(c.line)
		b, _ := os.ReadFile(path)
		if logMessages(console.String()) != c.console || logMessages(string(b)) != c.file {
			t.Errorf("%+v: console %q, file %q", c.cfg, console.String(), b)
		}
	}
	for _, invalid := range []settings.Config{{LogFile: filepath.Join(path, "not")}, {NoConsoleLog: true, AuditFile: filepath.Join(path, "not")}} {
		if err := out.open(&invalid); err == nil {
			t.Error("open succeeded with an invalid path")
		}
	}
	slog.New(out.handler).Info("e")
	if logMessages(console.String()) != "abde" {
		t.Errorf("a failed open changed the destinations: %q", console.String())
	}
}

func TestAuditDestinations(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.json")
	var console strings.Builder
	out := newLogOutputSet(nil, &console)
	for _, c := range []struct {
		line          string
		cfg           settings.Config
		console, file string // cumulative contents
	}{
		{"a", settings.Config{}, "", ""},
		{"b", settings.Config{AuditFile: path}, "", "b"},
		{"c", settings.Config{AuditFile: path, AuditConsole: true, NoConsoleLog: true}, "c", "bc"},
	} {
		if err := out.open(&c.cfg); err != nil {
			t.Fatal(err)
		}
		if _, err := out.audit.Write([]byte(c.line)); err != nil {
			t.Fatal(err)
		}
		b, _ := os.ReadFile(path)
		if console.String() != c.console || string(b) != c.file {
			t.Errorf("%+v: console %q, file %q", c.cfg, console.String(), b)
		}
	}
}

func TestFileErrorDoesNotAffectConsole(t *testing.T) {
	var console strings.Builder
	out := newLogOutputSet(nil, &console)
	if err := out.open(&settings.Config{LogFile: filepath.Join(t.TempDir(), "warren.log")}); err != nil {
		t.Fatal(err)
	}
	closeFile(out.logFile.file) // each write fails from now on, as on a full disk
	slog.New(out.handler).Info("full")
	if logMessages(console.String()) != "full" {
		t.Errorf("console = %q, want the message", console.String())
	}
}

func TestLogLinesSanitized(t *testing.T) {
	var console strings.Builder
	out := newLogOutputSet(nil, &console)
	if err := out.open(&settings.Config{AuditConsole: true}); err != nil {
		t.Fatal(err)
	}
	for _, dest := range []*output{&out.logConsole, &out.audit} {
		console.Reset()
		line := "{\"who\":\"\u009b2J\u202e\",\"reason\":\"https://svc:pw@host failed\"}\n"
		n, err := dest.Write([]byte(line))
		if want := `{"who":"\u009b2J\u202e","reason":"https://svc:xxxxx@host failed"}` + "\n"; n != len(line) || err != nil || console.String() != want {
			t.Errorf("wrote %q (%d bytes, %v), want %q", console.String(), n, err, want)
		}
	}
}

func TestAuditFileNotRotated(t *testing.T) {
	dir := t.TempDir()
	cfg := settings.Config{LogFile: dir + "/warren.log", AuditFile: dir + "/./warren.log"}
	cfg.Log.Rotation.Bytes = 1
	var console strings.Builder
	out := newLogOutputSet(nil, &console)
	if err := out.open(&cfg); err != nil {
		t.Fatal(err)
	}
	for _, event := range []string{"first event\n", "second event\n"} {
		out.audit.Write([]byte(event))
		slog.New(out.handler).Info("a")
	}
	if b, _ := os.ReadFile(cfg.AuditFile); strings.Count(string(b), " event\n") != 2 || !strings.Contains(console.String(), "not rotated") {
		t.Errorf("file = %q, console = %q; want both events and a warning", b, &console)
	}
}

func TestStalledConsoleLeavesTheAuditFileComplete(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	defer r.Close()
	cfg := settings.Config{AuditFile: filepath.Join(t.TempDir(), "audit.json"), AuditConsole: true}
	out := newLogOutputSet(nil, w)
	if err := out.open(&cfg); err != nil {
		t.Fatal(err)
	}
	const events = 300
	text := strings.Repeat("x", 4000)
	for range events {
		out.audit.Write([]byte(text + "\n"))
		slog.New(out.handler).Info(text)
	}
	b, _ := os.ReadFile(cfg.AuditFile)
	if strings.Count(string(b), "\n") != events || out.pipes.Dropped() == 0 {
		t.Errorf("the audit file has %d bytes, and %d lines were dropped", len(b), out.pipes.Dropped())
	}
}
