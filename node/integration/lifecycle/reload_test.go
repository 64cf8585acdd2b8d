package lifecycle

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node"
	"warren/node/nodetest"
	"warren/test/harness/client"
)

func TestReloadAppliesOnlyReloadableSettings(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.LogLevelVar = new(slog.LevelVar)
		n := nodetest.Start(t, cfg).AwaitReady()
		publish := func() error {
			c := n.Dial("publisher")
			defer c.Close()
			ch := client.Open(t, c)
			closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
			if err := ch.Publish("", "nowhere", false, false, amqp091.Publishing{Body: make([]byte, 11)}); err != nil {
				t.Fatal(err)
			}
			if err := ch.Close(); err != nil {
				return err
			}
			if e := <-closed; e != nil {
				return e
			}
			return nil
		}
		if err := publish(); err != nil {
			t.Fatal(err)
		}

		next := cfg
		next.MaxMessageBytes, next.LogLevel, next.MemoryHighWatermark, next.DiskFreeLimitBytes = 10, slog.LevelWarn, 0.5, 1<<20
		next.HeartbeatSeconds, next.ConsumerTimeoutMs, next.LoopbackUsers = 7, 60_000, nil
		next.BodyMemoryBytes = 1 << 30
		n.Reload(next)
		if err := publish(); err == nil || !strings.Contains(err.Error(), "larger than configured max size 10") {
			t.Errorf("publishing a message above the reloaded size limit: %v, want a refusal", err)
		}
		if cfg.LogLevelVar.Level() != slog.LevelWarn {
			t.Errorf("the log's level is %v", cfg.LogLevelVar.Level())
		}
		all := n.Environment()
		for _, want := range []api.Setting{
			{Key: "max_message_size", Value: "10"}, {Key: "vm_memory_high_watermark.relative", Value: "0.5"}, {Key: "disk_free_limit.absolute", Value: "1048576"},
			{Key: "heartbeat", Value: "7"}, {Key: "consumer_timeout", Value: "60000"}, {Key: "loopback_users", Value: "none"},
		} {
			if !slices.Contains(all, want) {
				t.Errorf("the environment lacks %v: %v", want, all)
			}
		}
		if slices.Contains(all, api.Setting{Key: "body_memory", Value: "1073741824"}) {
			t.Error("the environment shows a setting that needs a restart")
		}
	})
}

func TestReloadLogsChangedAndPendingKeys(t *testing.T) {
	cfg := nodetest.SingleNodeConfig(t, "one")
	cfg.Secret = []byte("0123456789abcdef")
	var log nodetest.LogBuffer // the cluster writes to it concurrently
	nodetest.WithUnstarted(t, cfg, slog.New(slog.NewTextHandler(&log, nil)), func(n *node.Parts) {
		if err := n.Cluster.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		next := cfg
		next.Secret, next.Join = []byte("fedcba9876543210"), []string{"other:25672"}
		next.LoopbackUsers, next.Advice = []string{"guest", "bob"}, []string{"sleep well"}
		for _, want := range []string{
			`changed=loopback_users after_restart="cluster.join, cluster.secret"`,
			`changed=none after_restart="cluster.join, cluster.secret"`,
		} {
			log.Take()
			n.Reload(next)
			if got := log.Take(); !strings.Contains(got, want) || !strings.Contains(got, `advice="sleep well"`) || strings.Contains(got, "fedcba") {
				t.Errorf("the log has %s, want %s", got, want)
			}
		}
	})
}
