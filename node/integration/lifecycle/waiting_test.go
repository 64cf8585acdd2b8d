package lifecycle

import (
	"strings"
	"sync/atomic"
	"testing"

	"warren/node/nodetest"
	"warren/node/settings"
)

// wantWaitForPeer starts a node, and starts its peer once the node has reported the wanted reason.
func wantWaitForPeer(t *testing.T, cfg, peer settings.Config, want string) {
	var latest atomic.Value
	latest.Store("")
	cfg.Waiting = func(reason string) { latest.Store(reason) }
	nodetest.Start(t, cfg)
	nodetest.Await(t, "the report of the wait", func() bool { return strings.Contains(latest.Load().(string), want) })
	nodetest.Start(t, peer).AwaitReady()
	nodetest.Await(t, "the end of the wait", func() bool { return latest.Load() == "" })
}

func TestNewNodeReportsThatItWaits(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configs := nodetest.BootstrapConfigs(t, "a", "b")
		wantWaitForPeer(t, configs[0], configs[1], "found 1 of 2")
	})
}

func TestMemberWithoutMajorityReportsThatItWaits(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configs := nodetest.BootstrapConfigs(t, "a", "b")
		a, b := nodetest.Start(t, configs[0]), nodetest.Start(t, configs[1])
		a.AwaitReady()
		b.AwaitReady().Stop()
		a.Stop()
		wantWaitForPeer(t, configs[0], configs[1], "reached 1 of 2")
	})
}
