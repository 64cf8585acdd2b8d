package durability

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/mq"
	"warren/node/nodetest"
	"warren/node/settings"
)

// volumes is a cluster whose first two nodes have snapshots with the message "early". The message "late" and the
// queue "late" came afterwards.
type volumes struct {
	t         *testing.T
	nodes     []*nodetest.Node
	snapshots []settings.Config
}

func newVolumes(t *testing.T) *volumes {
	v := &volumes{t: t}
	for _, cfg := range nodetest.BootstrapConfigs(t, "one", "two", "three") {
		cfg.Groups = 1
		v.nodes = append(v.nodes, nodetest.Start(t, cfg))
	}
	v.settle()
	ch := v.nodes[2].Channel()
	nodetest.Declare(t, ch, "q")
	nodetest.Publish(t, ch, "q", "early")
	v.settle()
	for _, n := range v.nodes[:2] {
		cfg := *n.Config
		cfg.DataDir = filepath.Join(t.TempDir(), "snapshot")
		nodetest.MustSucceed(t, os.CopyFS(cfg.DataDir, os.DirFS(n.Config.DataDir)))
		v.snapshots = append(v.snapshots, cfg)
	}
	nodetest.Declare(t, ch, "late")
	nodetest.Publish(t, ch, "q", "late")
	return v
}

func (v *volumes) settle() {
	for _, n := range v.nodes {
		n.AwaitReady()
	}
	nodetest.PassTime(v.t, 5*time.Second)
}

// restore stops the first stopped nodes, and starts the first restored of them from their snapshots.
func (v *volumes) restore(stopped, restored int) {
	v.settle()
	for _, n := range v.nodes[:stopped] {
		n.Stop()
	}
	for i, cfg := range v.snapshots[:restored] {
		v.nodes[i] = nodetest.Start(v.t, cfg)
	}
}

func (v *volumes) startOthers() {
	for i := len(v.snapshots); i < len(v.nodes); i++ {
		v.nodes[i] = nodetest.Start(v.t, *v.nodes[i].Config)
	}
}

// expect checks that each of the first three nodes can lead the queue with the given messages.
func (v *volumes) expect(want ...string) {
	v.t.Helper()
	v.settle()
	for _, n := range v.nodes[:3] {
		id := n.Broker.View().Queue("/", "q").Group
		if n.Groups.Get(id) != nil {
			n.TakeLeadership(id, v.nodes...)
		}
		ch := n.Channel()
		var got []string
		for {
			d, ok, err := ch.Get("q", false)
			nodetest.MustSucceed(v.t, err)
			if !ok {
				break
			}
			got = append(got, string(d.Body))
		}
		if !slices.Equal(got, want) {
			v.t.Errorf("%s has %q, want %q", n.Config.Name, got, want)
		}
		nodetest.MustSucceed(v.t, ch.Close())
		v.settle()
	}
}

func (v *volumes) expectSavedCopy(want bool) {
	v.t.Helper()
	out, err := v.nodes[0].RunCtl("doctor", nil)
	if text := fmt.Sprint(out, err); strings.Contains(text, "three has saved") != want {
		v.t.Errorf("want a saved copy: %v, but doctor says: %s", want, text)
	}
}

// eventsBetweenSnapshots returns what else only the latest snapshot may know.
func eventsBetweenSnapshots() map[string]func(*volumes) {
	return map[string]func(*volumes){
		"elections": func(v *volumes) {
			for _, n := range v.nodes {
				n.TakeLeadership(0, v.nodes...)
				n.TakeLeadership(1, v.nodes...)
			}
		},
		"compaction": func(v *volumes) {
			v.settle()
			v.nodes[2].TakeSnapshot(0)
			v.nodes[2].TakeSnapshot(1)
		},
		"new groups": func(v *volumes) { v.nodes[2].DeclareStream("stream", amqp091.Table{}) },
		"new node": func(v *volumes) {
			n := nodetest.Start(v.t, nodetest.JoinConfig(v.t, "four", v.nodes...)).AwaitReady()
			v.nodes = append(v.nodes, n)
		},
	}
}

func TestRestoredClusterContinuesFromLatestSnapshot(t *testing.T) {
	longtest.Require(t, "it restores four clusters")
	for name, event := range eventsBetweenSnapshots() {
		t.Run(name, func(t *testing.T) {
			nodetest.RunSimulated(t, func(t *testing.T) {
				v := newVolumes(t)
				event(v)
				v.restore(len(v.nodes), 2)
				nodetest.PassTime(t, 2*time.Second)
				v.startOthers()
				v.expect("early", "late")
				v.expectSavedCopy(false)
			})
		})
	}
}

func TestLatestSnapshotThatStartsLateIsSavedAndReplaced(t *testing.T) {
	for name, event := range eventsBetweenSnapshots() {
		t.Run(name, func(t *testing.T) {
			nodetest.RunSimulated(t, func(t *testing.T) {
				v := newVolumes(t)
				event(v)
				v.restore(len(v.nodes), 2)
				nodetest.Publish(t, v.nodes[0].AwaitReady().Channel(), "q", "new")
				v.startOthers()
				if name == "compaction" { // its metadata must be rebuilt
					v.nodes[2].AwaitRestart()
				}
				v.settle()
				v.nodes[2].DeclareStream("another", amqp091.Table{})
				v.expect("early", "new")
				v.expectSavedCopy(true)
			})
		})
	}
}

func TestRestoredNodesCatchUpWithRunningNode(t *testing.T) {
	longtest.Require(t, "it restores four clusters")
	for restored := 1; restored <= 2; restored++ {
		for _, leader := range []int{0, 2} {
			t.Run(fmt.Sprintf("%d restored, leader %d", restored, leader), func(t *testing.T) {
				nodetest.RunSimulated(t, func(t *testing.T) {
					v := newVolumes(t)
					for id := range mq.GroupID(2) {
						v.nodes[leader].TakeLeadership(id, v.nodes...)
					}
					v.restore(restored, restored)
					v.expect("early", "late")
					v.expectSavedCopy(false)
				})
			})
		}
	}
}
