package partition

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/load"
	"warren/test/harness/nemesis"
)

// The nodes restart, so that the TLS handshake is the first large packet.
func TestClusterWithWrongMTUConfirmsLargeMessages(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		links  []nemesis.Link
		effect string // in the log of node 1
	}{
		"one path":      {nemesis.BothDirections(1, 2), "another node relays"},
		"one direction": {[]nemesis.Link{{From: 1, To: 2}, {From: 1, To: 3}}, "sends smaller packets"},
		"all paths":     {nemesis.LinksBetween([]int{1, 2}, []int{2, 3}), "sends smaller packets"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			secret := filepath.Join(t.TempDir(), "secret")
			if err := os.WriteFile(secret, []byte("0123456789abcdef"), 0o600); err != nil {
				t.Fatal(err)
			}
			b := newTestbed(t, 3, "--secret-file", secret)
			b.Kill(1, 2, 3)
			b.SetLinks(name, nemesis.DropsLarge, c.links...)
			b.Start(1, 2, 3)

			log := b.Cluster.Node(1).Log
			harness.Await(t, "the log names the remedy", func() bool { return strings.Contains(log(), c.effect) }, log)
			b.Cluster.WaitReady()
			for node := 1; node <= 3; node++ {
				ch, queue := b.channel(node), fmt.Sprint("q", node)
				load.Declare(t, ch, queue, nil)
				confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp091.Publishing{Body: make([]byte, 100<<10)})
				if err != nil {
					t.Fatal(err)
				}
				harness.Await(t, "the message is confirmed", confirm.Acked, log)
			}
		})
	}
}
