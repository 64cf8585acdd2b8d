package management

import (
	"testing"
	"time"

	"warren/node/nodetest"
)

func TestKeptMessagesGiveWayAndTheTimelineSaysSo(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n, headroom := startWithHeadroom(t)
		addTenant(n)
		wantMetric := func(name string, low, high int) {
			t.Helper()
			if got := int(nodetest.SumMetric(t, []*nodetest.Node{n}, "/metrics", name)); got < low || got > high {
				t.Errorf("%s = %d, want %d to %d", name, got, low, high)
			}
		}

		ch := n.Channel()
		nodetest.DeclareFilledQueue(t, ch, "mistake", nil, 50, 10<<10)
		n.ExpectCtl("", "purge_queue", "mistake")
		nodetest.PassTime(t, time.Minute)
		wantMetric("warren_kept_bytes", 500<<10, 550<<10)
		wantMetric("warren_stored_bytes", 0, 0)
		wantTexts(n, "guest", "/api/warren/timeline", "!gave way")

		headroom.Store(20 << 10)
		nodetest.PassTime(t, 5*time.Second)
		wantMetric("warren_kept_bytes", 0, 0)
		wantMetric("warren_kept_messages_gave_way_total", 50, 50)
		wantTexts(n, "guest", "/api/warren/timeline?kind=erased", "50 messages of mistake gave way", "purge, for the disk of")
		wantTexts(n, "ann", "/api/warren/timeline", "!mistake")
	})
}
