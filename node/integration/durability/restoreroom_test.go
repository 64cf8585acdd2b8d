package durability

import (
	"strings"
	"sync/atomic"
	"testing"

	"warren/node"
	"warren/node/nodetest"
)

func TestRestoreStopsBeforeTheDiskAlarmAndResumes(t *testing.T) {
	const messages, messageBytes, limit = 30, 500_000, 1 << 20

	nodetest.RunSimulated(t, func(t *testing.T) {
		source := nodetest.Start(t, nodetest.SingleNodeConfig(t, "source")).AwaitReady()
		nodetest.DeclareFilledQueue(t, source.Channel(), "orders", nil, messages, messageBytes)
		file := backUp(source)

		var headroom atomic.Uint64
		headroom.Store(1 << 30)
		cfg := nodetest.SingleNodeConfig(t, "small")
		cfg.DiskFreeLimitBytes = limit
		cfg.Tuning.DiskSpace = func() (free, size uint64) { return limit + headroom.Load(), 2 << 30 }
		target := nodetest.StartWith(t, cfg, func(p *node.Parts) { p.Disk.Unwritten = nil }).AwaitReady()
		nodetest.DeclareFilledQueue(t, target.Channel(), "other", nil, 10, messageBytes)

		headroom.Store(messageBytes / 4)
		nodetest.Await(t, "a blocked queue", target.Broker.Blocked.BlocksAny)
		if _, err := target.RunCtl("restore", nil, file); err == nil || !strings.Contains(err.Error(), "the disk of small has no room") {
			t.Fatalf("without room: %v", err)
		}

		headroom.Store(1 << 30)
		if out, err := target.RunCtl("restore", nil, file); err != nil || !strings.Contains(out, "30 messages restored") {
			t.Errorf("with room: %v\n%s", err, out)
		}
	})
}
