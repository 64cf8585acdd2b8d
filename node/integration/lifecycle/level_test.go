package lifecycle

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/node"
	"warren/node/nodetest"
	"warren/node/settings"
)

func TestNewClusterImportsAtTheNewestLevelDespiteAHold(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.NewVHosts.QueueType, cfg.HoldFeatureLevel = "stream", true
		v := nodetest.Start(t, withDefinitions(t, cfg, `{"queues":[{"name":"s","vhost":"/"}]}`)).AwaitReady().Broker.View()

		if v.Level() != meta.LevelNewest {
			t.Errorf("the level is %d", v.Level())
		}
		if q := v.Queue("/", "s"); q == nil || !q.IsStream() {
			t.Errorf("got %+v, want a stream", q)
		}
	})
}

// olderData returns the configuration of a stopped node whose data looks like that of an older release. Its cluster
// holds the level, and has a member that never responds.
func olderData(t *testing.T) settings.Config {
	cfg := nodetest.SingleNodeConfig(t, "one")
	n := nodetest.Start(t, cfg).AwaitReady()
	n.Propose(meta.NodePut{ID: "lost", Name: "lost"}, meta.HoldLevel(), meta.SetLevel(meta.LevelOldest-1))
	n.Stop()

	nodetest.MustSucceed(t, os.Remove(filepath.Join(cfg.DataDir, "feature_level")))
	return cfg
}

func TestOlderDataIsMigratedBeforeTheNodeServes(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, olderData(t))

		nodetest.Await(t, "the node to serve", n.Serving.Load)
		if level := n.Broker.View().Level(); level != meta.LevelNewest {
			t.Errorf("the node serves at level %d", level)
		}
	})
}

func TestConfiguredHoldRefusesOlderData(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := olderData(t)
		cfg.HoldFeatureLevel = true

		_, err := node.Check(cfg)
		if err == nil || !strings.Contains(err.Error(), "WARREN_HOLD_FEATURE_LEVEL") {
			t.Errorf("got %v", err)
		}
	})
}
