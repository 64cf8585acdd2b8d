package upgrade

import (
	"path/filepath"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/test/harness"
)

// The feature levels from which each level has fixtures of a kind.
const (
	levelDataDirectory = 8
	levelBackup        = 20 // management/backup/testdata has the formats of older backups
	levelStandby       = 23
)

func TestEachReleasedLevelHasFixtures(t *testing.T) {
	longtest.Require(t, "reads the Git history")
	released := revisionLevel(t, harness.ReleasedRevision(t))
	for kind, first := range map[string]int{
		stoppedFixture: levelDataDirectory,
		killedFixture:  levelDataDirectory,
		backupFixture:  levelBackup,
		standbyFixture: levelStandby,
	} {
		covered := map[int]bool{}
		for _, rev := range fixtureRevisions(t, kind) {
			covered[revisionLevel(t, rev)] = true
		}
		for level := first; level <= released; level++ {
			if !covered[level] {
				t.Errorf("feature level %d has no %s fixture; run make fixtures FROM=REV with a revision of that level", level, kind)
			}
		}
	}
}

func TestOpenReleasedDataDirectories(t *testing.T) {
	harness.Binary(t) // skips unless long tests are enabled
	for _, kind := range []string{stoppedFixture, killedFixture} {
		for _, rev := range fixtureRevisions(t, kind) {
			t.Run(rev+"."+kind, func(t *testing.T) { openFixture(t, fixturePath(rev, kind)).check(t) })
		}
	}
}

// openedFixture is the build under test, running on a copy of an archived data directory.
type openedFixture struct {
	*harness.Cluster
	mqttAddress string
	expected    *manifest
}

// openFixture starts a node with further lines of configuration, and does not wait for it.
func openFixture(t *testing.T, archive string, settings ...string) openedFixture {
	c := harness.New(t, 1, "--join", "")
	n := c.Node(1)
	unpack(t, archive, filepath.Dir(n.Dir()))
	f := openedFixture{Cluster: c, mqttAddress: enableMQTT(t, n, settings...), expected: readManifest(t, filepath.Dir(n.Dir()))}
	n.Start()
	return f
}

// check compares the node's contents with the manifest.
func (f openedFixture) check(t *testing.T) {
	f.WaitReady()
	checkContents(t, f.Node(1), f.mqttAddress, f.expected)
	checkEach(t, f.Node(1), f.expected.Trashed, checkTrashedQueue)
	checkEach(t, f.Node(1), f.expected.Acknowledged, checkAcknowledged)
	checkDeduplication(t, f.Node(1), f.expected.Seen)
}

// checkDeduplication checks that the deduplication exchange remembers a key. Its queue must be empty.
func checkDeduplication(t *testing.T, n *harness.Node, seen string) {
	ch := connect(t, n.URL())
	duplicate := amqp091.Publishing{Headers: amqp091.Table{dedupeHeader: seen}}
	for _, p := range []amqp091.Publishing{duplicate, {MessageId: "new", Headers: amqp091.Table{dedupeHeader: "new"}}} {
		if confirm, err := ch.PublishWithDeferredConfirm("once", "1", false, false, p); err != nil || !confirm.Wait() {
			t.Fatalf("publish: %v, %v", confirm, err)
		}
	}
	if d, ok, err := ch.Get("once", true); err != nil || !ok || d.MessageId != "new" {
		t.Errorf("Get after a duplicate and a new message = %q, %v, %v; want the new one", d.MessageId, ok, err)
	}
}
