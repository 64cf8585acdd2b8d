package metadata

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"

	"warren/broker/peer"
	"warren/fsm/meta"
)

// An entry that raises the level and an entry that this build cannot decode arrive in one batch. The node
// must report the unsupported level, although the published View does not have it yet.
func TestUnsupportedLevelIsFatal(t *testing.T) {
	var fatalMsg string
	defer func() {
		if recover() == nil || !strings.Contains(fatalMsg, "run a newer version of Warren") {
			t.Errorf("fatal error = %q, want a panic and an upgrade hint", fatalMsg)
		}
	}()
	m := New(peer.New(&recordingLane{}, nil), Options{
		Log: slog.New(slog.DiscardHandler), Level: meta.LevelNewest,
		Fatal: func(err error) { fatalMsg = err.Error() }, Changed: func([]meta.Change) {},
	})
	raise := meta.AppendEntry(nil, 1, 1, meta.SettingPut{Name: meta.LevelSetting, Value: strconv.Itoa(meta.LevelNewest + 1)})
	m.Apply([]peer.LogEntry{{Index: 1, Term: 1, Data: raise}, {Index: 2, Term: 1, Data: []byte{255, 255}}})
}
