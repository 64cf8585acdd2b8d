package lifecycle

import (
	"strconv"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/node/nodetest"
	"warren/node/settings"
)

// configStuckAtLevel returns the configuration of a stopped node whose definitions have the stream "s". Its
// cluster stays at the given feature level until the member "silent" is removed.
func configStuckAtLevel(t *testing.T, level int) settings.Config {
	cfg := nodetest.SingleNodeConfig(t, "one")
	cfg.NewVHosts.QueueType, cfg.SkipUnchangedDefinitions = "stream", true
	n := nodetest.Start(t, cfg).AwaitReady()
	n.Propose(meta.NodePut{ID: "silent", Name: "silent"}, meta.SettingPut{Name: meta.LevelSetting, Value: strconv.Itoa(level)})
	n.Stop()
	return withDefinitions(t, cfg, `{"queues":[{"name":"s","vhost":"/"}]}`)
}

func TestNewClusterImportsStreamsBeforeAdmittingClients(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, configStuckAtLevel(t, 1))
		nodetest.Await(t, "the first import", func() bool {
			progress := n.Loader.Progress()
			return n.Serving.Load() || progress != nil && strings.Contains(*progress, "feature level")
		})
		n.Propose(meta.NodeRemove{ID: "silent"})
		if q := n.AwaitReady().Broker.View().Queue("/", "s"); q == nil || !q.IsStream() {
			t.Errorf("got %+v, want a stream", q)
		}
	})
}

func TestSkippedStreamsImportedAtNextStart(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := configStuckAtLevel(t, meta.LevelStreams-1)
		n := nodetest.Start(t, cfg)
		nodetest.Await(t, "startup to finish", n.Serving.Load)
		n.Propose(meta.NodeRemove{ID: "silent"})
		nodetest.Await(t, "the feature level that supports streams", func() bool { return n.Broker.View().Level() >= meta.LevelStreams })
		n.Stop()
		if q := nodetest.Start(t, cfg).AwaitReady().Broker.View().Queue("/", "s"); q == nil || !q.IsStream() {
			t.Errorf("got %+v, want a stream", q)
		}
	})
}

// A follower of a new cluster can admit clients before the leader's next round raises the level.
func TestFirstStreamWaitsForFeatureLevel(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := n.Channel()
		n.Propose(meta.SettingDelete{Name: meta.LevelSetting})
		if _, err := ch.QueueDeclare("s", true, false, false, false, amqp091.Table{"x-queue-type": "stream"}); err != nil {
			t.Error(err)
		}
	})
}
