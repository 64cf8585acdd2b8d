package management

import (
	"io"
	"log/slog"
	"net/http/httptest"
	"testing"

	"warren/management/client"
	"warren/management/command"
)

func TestLastBackupIgnoresPartialBackups(t *testing.T) {
	for _, isComplete := range []bool{true, false} {
		n := nodeWithMessages()
		if !isComplete {
			n.DeclareIn("lost", 1) // the fake omits it
		}
		source := newSource(n)
		srv := httptest.NewServer(NewServer(source, "0.1.0", slog.New(slog.DiscardHandler)).handler)
		t.Cleanup(srv.Close)
		l := command.Line{
			Command: command.Find("backup"),
			Args:    []string{t.TempDir()},
			Options: map[string]string{"partial": "true", "vhost": "/", "quiet": "false", "silent": "false", "dry-run": "false"},
			Nodes:   client.Nodes{Wanted: srv.URL, User: "ann", Password: "ann"},
			Out:     io.Discard,
			Warn:    func(string) {},
		}
		if err := l.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		isRecorded := source.LastBackup.unixSeconds.Load() != 0
		if isRecorded != isComplete {
			t.Errorf("complete = %v, but recorded = %v", isComplete, isRecorded)
		}
	}
}
