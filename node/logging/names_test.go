package logging

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
)

const knownID = "0123456789abcdef"

type fixedDirectory struct{}

func (fixedDirectory) NodeName(id string) string  { return map[string]string{knownID: "n2"}[id] }
func (fixedDirectory) QueueName(id uint64) string { return map[uint64]string{7: "orders"}[id] }

func TestIDsBecomeNames(t *testing.T) {
	var names Names
	names.SetDirectory(fixedDirectory{})
	for want, attr := range map[string]slog.Attr{
		`"peer":"n2"`:                  slog.String("peer", knownID),
		`"peer":"ffffffffffffffff"`:    slog.String("peer", "ffffffffffffffff"),
		`"server":"{Voter n2}"`:        slog.Any("server", struct{ Role, ID string }{"Voter", knownID}),
		`"err":"n2: queue 7 (orders)"`: slog.Any("err", errors.New(knownID+": queue 7")),
		`"stream":"orders"`:            slog.Uint64("stream", 7),
		`"groups":[7]`:                 slog.Any("groups", []int{7}),
		`"id":"0123456789abcdef"`:      slog.String("id", knownID),
	} {
		var out strings.Builder
		names.Wrap(slog.New(slog.NewJSONHandler(&out, nil))).With("group", 1).Info("m", attr)
		if !strings.Contains(out.String(), want) {
			t.Errorf("got %s, want %s", &out, want)
		}
	}
}

func TestDebugRecordsKeepIDs(t *testing.T) {
	var names Names
	var out strings.Builder
	names.SetDirectory(fixedDirectory{})
	names.Wrap(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug}))).Debug("m", "peer", knownID)
	if !strings.Contains(out.String(), knownID) {
		t.Errorf("got %s", &out)
	}
}
