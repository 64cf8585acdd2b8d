//go:build fixtures

package upgrade

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

// makeClusterFixtures archives three nodes twice: after a graceful stop, and after later kills that leave unequal logs.
func makeClusterFixtures(t *testing.T, rev, exe string) {
	f := newFixtureBuilder(t, rev, exe, clusterNodes)
	f.start()
	f.fillSnapshotsAndLogs()
	f.writeManifest(f.dir)
	f.stop()
	pack(t, f.dir, fixturePath(rev, stoppedClusterFixture))

	f.start()
	f.killUnequally()
	pack(t, f.dir, fixturePath(rev, killedClusterFixture))
}

// makeHeldFixture archives three nodes that went on to a later revision, while their feature level stayed. The
// operator holds the level. If the revision has no such command, the last node is never upgraded.
func makeHeldFixture(t *testing.T, rev, exe, laterRev string) {
	laterExe := harness.BuildRevision(t, laterRev, lowerSnapshotThreshold)
	f := newFixtureBuilder(t, rev, exe, clusterNodes)
	f.start()
	f.fillSnapshotsAndLogs()

	upgraded := f.nodes[:clusterNodes-1]
	if f.level >= levelHold {
		ctl(t, f.n, "hold_feature_level")
		upgraded = f.nodes
	}
	f.stop()
	for _, n := range upgraded {
		n.SetExe(laterExe)
	}

	f.start()
	f.killUnequally()
	pack(t, f.dir, fixturePath(rev, heldClusterFixture))
}

func (f *fixtureBuilder) stop() {
	for _, n := range f.nodes {
		n.Stop()
	}
}

// killUnequally kills the last node before a round, and the others while only one of them has a further message.
func (f *fixtureBuilder) killUnequally() {
	f.declareQueue(tailQueue, nil)
	awaitCaughtUp(f.t, f.cluster, clusterNodes, 1)
	f.manifest.Behind = clusterNodes
	f.cluster.Node(clusterNodes).Kill()

	f.addRound("third")
	f.manifest.Ahead = f.cluster.Leader(1, tailQueue)
	f.writeManifest(f.dir)

	leader, follower := f.nodes[0], f.nodes[1]
	if f.manifest.Ahead == 2 {
		leader, follower = follower, leader
	}
	ch := connect(f.t, leader.URL())
	body := []byte("only in the log of one node")
	follower.Pause() // after a kill, the leader would resign at once
	if err := ch.Publish("", tailQueue, false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: body}); err != nil {
		f.t.Fatal(err)
	}
	harness.Await(f.t, "the leader's log has the message", func() bool { return f.hasInLog(leader, body) }, nil)

	leader.Kill()
	follower.Kill()
}

// hasInLog reports whether the log of a node's queues contains some bytes.
func (f *fixtureBuilder) hasInLog(n *harness.Node, part []byte) bool {
	files, err := filepath.Glob(filepath.Join(n.Dir(), "wal", "*.wal"))
	if err != nil {
		f.t.Fatal(err)
	}
	for _, file := range files {
		b, _ := os.ReadFile(file) // it may have been recycled
		if bytes.Contains(b, part) {
			return true
		}
	}
	return false
}
