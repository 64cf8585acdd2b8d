package upgrade

import (
	"path/filepath"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

// firstCoveredLevel is the feature level from which each level has fixtures.
const firstCoveredLevel = 8

func TestEachReleasedLevelHasFixtures(t *testing.T) {
	released := revisionLevel(t, harness.ReleasedRevision(t))
	for _, kind := range []string{stoppedFixture, killedFixture} {
		covered := map[int]bool{}
		for _, rev := range fixtureRevisions(t, kind) {
			covered[revisionLevel(t, rev)] = true
		}
		for level := firstCoveredLevel; level <= released; level++ {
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
			t.Run(rev+"."+kind, func(t *testing.T) { checkDataDirectory(t, fixturePath(rev, kind)) })
		}
	}
}

// checkDataDirectory starts the build under test on a copy of an archived data directory, and compares its
// contents with the manifest.
func checkDataDirectory(t *testing.T, archive string) {
	c := harness.New(t, 1, "--join", "")
	n := c.Node(1)
	unpack(t, archive, filepath.Dir(n.Dir()))
	expected := readManifest(t, filepath.Dir(n.Dir()))
	mqttAddress := enableMQTT(t, n)
	n.Start()
	c.WaitReady()
	checkContents(t, n, mqttAddress, expected)
	checkDeduplication(t, n, expected.Seen)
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
