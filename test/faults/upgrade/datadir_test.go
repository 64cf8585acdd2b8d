package upgrade

import (
	"path/filepath"
	"slices"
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

	for _, kind := range []string{stoppedClusterFixture, killedClusterFixture} {
		isOfLastRelease := func(rev string) bool { return revisionLevel(t, rev) == released }
		if !slices.ContainsFunc(fixtureRevisions(t, kind), isOfLastRelease) {
			t.Errorf("the last release has no %s fixture; run make landed FROM=REV", kind)
		}
	}
}

func TestOpenReleasedDataDirectories(t *testing.T) {
	harness.Binary(t) // skips unless long tests are enabled
	for _, kind := range []string{stoppedFixture, killedFixture} {
		for _, rev := range fixtureRevisions(t, kind) {
			t.Run(rev+"."+kind, func(t *testing.T) {
				t.Parallel()
				openFixture(t, fixturePath(rev, kind)).check(t, 1)
			})
		}
	}
}

// openedFixture is the build under test, on a copy of the data directories in an archive.
type openedFixture struct {
	*harness.Cluster
	mqttAddresses map[int]string // by node
	expected      *manifest
	level         int // of a cluster's archive
}

// unpackFixture prepares nodes with further lines of configuration, and does not start them.
func unpackFixture(t *testing.T, archive string, nodes int, settings ...string) openedFixture {
	c := newCluster(t, nodes)
	dir := filepath.Dir(c.Node(1).Dir())
	unpack(t, archive, dir)

	f := openedFixture{Cluster: c, mqttAddresses: map[int]string{}, expected: readManifest(t, dir)}
	for i := 1; i <= nodes; i++ {
		f.mqttAddresses[i] = enableMQTT(t, c.Node(i), settings...)
	}
	return f
}

// openFixture starts a single node with further lines of configuration, and does not wait for it.
func openFixture(t *testing.T, archive string, settings ...string) openedFixture {
	f := unpackFixture(t, archive, 1, settings...)
	f.Node(1).Start()
	return f
}

// check waits until the running nodes serve at the newest level, and calls checkAt.
func (f openedFixture) check(t *testing.T, node int) {
	f.WaitReady()
	awaitLevel(t, f.Cluster, workingTreeLevel(t))
	f.checkAt(t, node)
}

// checkAt compares what the clients of a node find with the manifest. It consumes the messages.
func (f openedFixture) checkAt(t *testing.T, node int) {
	n := f.Node(node)
	checkContents(t, n, f.mqttAddresses[node], f.expected)
	checkEach(t, n, f.expected.Trashed, checkTrashedQueue)
	checkEach(t, n, f.expected.Acknowledged, checkAcknowledged)
	checkDeduplication(t, n, f.expected.Seen)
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
