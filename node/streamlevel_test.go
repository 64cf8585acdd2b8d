package node

import (
	"strconv"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
)

func (r *testNode) propose(ops ...meta.Op) {
	r.t.Helper()
	if err := r.groups.Propose(r.t.Context(), ops...); err != nil {
		r.t.Fatal(err)
	}
}

// configStuckAtLevel returns the configuration of a stopped node whose definitions have the stream "s". Its
// cluster stays at the given feature level until the member "silent" is removed.
func configStuckAtLevel(t *testing.T, level int) Config {
	cfg := singleNodeConfig(t, "one")
	cfg.NewVHosts.QueueType, cfg.SkipUnchangedDefinitions = "stream", true
	n := start(t, cfg).awaitReady()
	n.propose(meta.NodePut{ID: "silent", Name: "silent"}, meta.SettingPut{Name: meta.LevelSetting, Value: strconv.Itoa(level)})
	n.stop()
	return withDefinitions(t, cfg, `{"queues":[{"name":"s","vhost":"/"}]}`)
}

func TestNewClusterImportsStreamsBeforeAdmittingClients(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, configStuckAtLevel(t, 1))
		await(t, "the first import", func() bool {
			progress := n.loader.Progress()
			return n.serving.Load() || progress != nil && strings.Contains(*progress, "feature level")
		})
		n.propose(meta.NodeRemove{ID: "silent"})
		if q := n.awaitReady().broker.View().Queue("/", "s"); q == nil || !q.IsStream() {
			t.Errorf("got %+v, want a stream", q)
		}
	})
}

func TestSkippedStreamsImportedAtNextStart(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := configStuckAtLevel(t, meta.LevelStreams-1)
		n := start(t, cfg)
		await(t, "startup to finish", n.serving.Load)
		n.propose(meta.NodeRemove{ID: "silent"})
		await(t, "the feature level that supports streams", func() bool { return n.broker.View().Level() >= meta.LevelStreams })
		n.stop()
		if q := start(t, cfg).awaitReady().broker.View().Queue("/", "s"); q == nil || !q.IsStream() {
			t.Errorf("got %+v, want a stream", q)
		}
	})
}

// A follower of a new cluster can admit clients before the leader's next round raises the level.
func TestFirstStreamWaitsForFeatureLevel(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		ch := n.channel()
		n.propose(meta.SettingDelete{Name: meta.LevelSetting})
		if _, err := ch.QueueDeclare("s", true, false, false, false, amqp091.Table{"x-queue-type": "stream"}); err != nil {
			t.Error(err)
		}
	})
}
