package metadata

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"

	"warren/broker/peer"
	"warren/fsm/meta"
)

// Both entries arrive in one batch: the level is not in the View yet.
func TestANodeThatCannotReadALaterLevelSaysSo(t *testing.T) {
	var said string
	defer func() {
		if recover() == nil || !strings.Contains(said, "run a newer version of Warren") {
			t.Errorf("it ended with %q", said)
		}
	}()
	m := New(peer.New(&repliesLane{}, nil), Options{
		Log: slog.New(slog.DiscardHandler), Level: meta.LevelNewest,
		Fatal: func(err error) { said = err.Error() }, Changed: func([]meta.Change) {},
	})
	raise := meta.AppendEntry(nil, 1, 1, meta.SettingPut{Name: meta.LevelSetting, Value: strconv.Itoa(meta.LevelNewest + 1)})
	m.Apply([]peer.LogEntry{{Index: 1, Term: 1, Data: raise}, {Index: 2, Term: 1, Data: []byte{255, 255}}})
}
