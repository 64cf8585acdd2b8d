//go:build fixtures

package upgrade

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

const (
	fixturesEnv = "FIXTURES" // the revision to create fixtures for
	heldOnEnv   = "HELD_ON"  // a later revision, which runs at the first one's feature level
)

// The feature levels from which a fixture has a feature. See fsm/meta/level.go.
const (
	levelStreams      = 13
	levelDeadLetters  = 15
	levelPause        = 18
	levelKeyOrder     = 18
	levelAMQP10       = 19
	levelMQTT         = 20
	levelHold         = 23
	levelTrash        = 28
	levelQueueChanges = 29
)

// TestMakeFixtures creates the archives that a revision lacks.
func TestMakeFixtures(t *testing.T) {
	rev := os.Getenv(fixturesEnv)
	if rev == "" {
		t.Fatalf("%s is not set; run make fixtures FROM=REV", fixturesEnv)
	}
	exe := harness.BuildRevision(t, rev, lowerSnapshotThreshold)

	makeIfMissing := func(kind string, create func(t *testing.T)) {
		t.Run(kind, func(t *testing.T) {
			if _, err := os.Stat(fixturePath(rev, kind)); err == nil {
				t.Skip("the archive exists, and stored archives never change")
			}
			create(t)
		})
	}
	makeIfMissing(killedFixture, func(t *testing.T) { makeNodeFixtures(t, rev, exe) })
	makeIfMissing(killedClusterFixture, func(t *testing.T) { makeClusterFixtures(t, rev, exe) })
	if later := os.Getenv(heldOnEnv); later != "" {
		makeIfMissing(heldClusterFixture, func(t *testing.T) { makeHeldFixture(t, rev, exe, later) })
	}
}

// makeNodeFixtures archives two data directories of a single node: one after a graceful stop and one after a
// later kill. It also archives a backup, and the data directory of a standby.
func makeNodeFixtures(t *testing.T, rev, exe string) {
	f := newFixtureBuilder(t, rev, exe, 1)
	f.start()
	if f.level >= levelStandby {
		f.startStandby()
	}
	f.fillSnapshotsAndLogs()
	f.writeManifest(f.dir)
	f.n.Stop()
	pack(t, f.dir, fixturePath(rev, stoppedFixture))

	f.start()
	f.addRound("third")
	if f.level >= levelBackup {
		f.packBackup(fixturePath(rev, backupFixture))
	}
	if f.standby != nil {
		f.packStandby(fixturePath(rev, standbyFixture))
	}
	f.writeManifest(f.dir)
	f.n.Kill()
	pack(t, f.dir, fixturePath(rev, killedFixture))
}

// fillSnapshotsAndLogs stores everything twice: once in the snapshots, and once in the logs after them.
func (f *fixtureBuilder) fillSnapshotsAndLogs() {
	f.createAdminObjects()
	f.addLevelFeatures("first")
	f.exceedMetadataSnapshotThreshold()
	f.declareTopology()
	f.publishRound("first")
	f.awaitSnapshots(f.n)
	if f.standby != nil {
		f.standby.WaitCaughtUp()
		f.awaitSnapshots(f.standby.Node(1))
	}

	f.addRound("second")
}

func (f *fixtureBuilder) addRound(round string) {
	f.publishRound(round)
	f.addLevelFeatures(round)
	f.leaveUnacked()
}

// lowerSnapshotThreshold edits the source to snapshot after 32 KiB of log instead of 256 MiB.
func lowerSnapshotThreshold(text string) string {
	return strings.Replace(text, "SnapshotBytes = 256 << 20", "SnapshotBytes = 32 << 10", 1)
}

// fixtureBuilder populates a cluster through its first node, and records the expected contents in a manifest.
type fixtureBuilder struct {
	t           testing.TB
	level       int // the revision's feature level
	exe         string
	dir         string // the parent of the data directories
	nodes       []*harness.Node
	cluster     *harness.Cluster
	standby     *harness.Cluster // nil below levelStandby
	n           *harness.Node
	mqttAddress string
	ch          *amqp091.Channel
	manifest    *manifest
}

func newFixtureBuilder(t testing.TB, rev, exe string, nodes int) *fixtureBuilder {
	c := newCluster(t, nodes)
	f := &fixtureBuilder{
		t:       t,
		level:   revisionLevel(t, rev),
		exe:     exe,
		dir:     filepath.Dir(c.Node(1).Dir()),
		cluster: c,
		n:       c.Node(1),
		manifest: &manifest{
			Queues:       map[string][]expectedMessage{},
			Passwords:    map[string]string{},
			Streams:      map[string][]expectedMessage{},
			DeadLetters:  map[string][]expectedMessage{},
			Paused:       map[string][]expectedMessage{},
			Keyed:        map[string]keyedMessages{},
			AMQP10:       map[string][]byte{},
			Changed:      map[string]changedQueue{},
			Trashed:      map[string][]expectedMessage{},
			Acknowledged: map[string][]expectedMessage{},
		},
	}
	for i := 1; i <= nodes; i++ {
		f.nodes = append(f.nodes, c.Node(i))
		c.Node(i).SetExe(exe)
		c.Node(i).Env(groupsSetting)
	}
	if f.level >= levelMQTT {
		f.mqttAddress = enableMQTT(t, f.n)
		for _, n := range f.nodes[1:] {
			enableMQTT(t, n)
		}
	}
	return f
}

// start starts the nodes, waits until they use the revision's feature level, and connects to the first.
func (f *fixtureBuilder) start() {
	f.t.Helper()
	for _, n := range f.nodes {
		n.Start()
	}
	f.cluster.WaitReady()
	awaitLevel(f.t, f.cluster, f.level)
	f.ch = connect(f.t, f.n.URL())
}

// addLevelFeatures stores something of each feature that the revision's level has. Each round has its own
// queues and sessions, so that both snapshots and logs have their creation.
func (f *fixtureBuilder) addLevelFeatures(round string) {
	for _, feature := range []struct {
		level int
		add   func(round string)
	}{
		{levelStreams, f.appendToStream},
		{levelDeadLetters, f.addWaitingDeadLetters},
		{levelPause, f.addPausedQueue},
		{levelKeyOrder, f.addKeyedQueue},
		{levelAMQP10, f.addAMQP10Message},
		{levelMQTT, f.addMQTTState},
		{levelTrash, f.addKeptMessages},
		{levelQueueChanges, f.addChangedQueue},
	} {
		if f.level >= feature.level {
			feature.add(round)
		}
	}
}

// createAdminObjects creates vhosts, users, permissions, policies, limits and parameters.
func (f *fixtureBuilder) createAdminObjects() {
	for _, command := range [][]string{
		{"add_vhost", "shop"},
		{"add_user", "ann", "ann's password"},
		{"set_user_tags", "ann", "monitoring", "policymaker"},
		{"set_permissions", "--vhost", "shop", "ann", "^ann\\.", ".*", "orders|goods"},
		{"set_permissions", "ann", "", ".*", ".*"},
		{"set_topic_permissions", "--vhost", "shop", "ann", "amq.topic", "^a", "^b"},
		{"set_policy", "--priority", "3", "--apply-to", "queues", "short", "^short$", `{"max-length":7,"overflow":"reject-publish"}`},
		{"set_operator_policy", "cap", "^capped$", `{"max-length":100000}`},
		{"set_vhost_limits", "--vhost", "shop", `{"max-queues":50}`},
		{"set_user_limits", "ann", `{"max-connections":20}`},
	} {
		ctl(f.t, f.n, command...)
	}
	f.manifest.Passwords["ann"] = "ann's password"
	f.manifest.Passwords["guest"] = "guest"
}

func (f *fixtureBuilder) exceedMetadataSnapshotThreshold() {
	ctl(f.t, f.n, "set_global_parameter", "padding", `"`+strings.Repeat("p", 40<<10)+`"`)
}

// awaitSnapshots waits until each group of n's cluster that has contents has a snapshot on some node. Replicas take
// turns, so the others may have only a log.
func (f *fixtureBuilder) awaitSnapshots(n *harness.Node) {
	f.t.Helper()
	status, err := n.Site().Status()
	if err != nil {
		f.t.Fatal(err)
	}

	groups := []uint64{0}
	for _, queue := range status.Queues {
		groups = append(groups, queue.Group)
	}
	for _, group := range groups {
		pattern := filepath.Join(filepath.Dir(n.Dir()), "*", "groups", fmt.Sprintf("%08x", group), "snapshots", "*")
		harness.Await(f.t, fmt.Sprintf("group %d has a snapshot", group), func() bool {
			found, _ := filepath.Glob(pattern)
			return len(found) > 0
		}, func() string { return fmt.Sprintf("%+v", status.Queues) })
	}
}

// writeManifest adds the current definitions to the manifest, and writes it to dir.
func (f *fixtureBuilder) writeManifest(dir string) {
	f.t.Helper()
	f.manifest.Definitions = exportDefinitions(f.t, f.n)
	b, err := json.MarshalIndent(f.manifest, "", " ")
	if err != nil {
		f.t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, manifestFile), b, 0o644); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixtureBuilder) startStandby() {
	f.t.Helper()
	f.standby = harness.New(f.t, 1, "--join", "")
	n := f.standby.Node(1)
	n.SetExe(f.exe)
	enableMQTT(f.t, n)
	n.Start()
	f.standby.WaitReady()
	awaitLevel(f.t, f.standby, f.level)
	f.standby.Follow(f.cluster, f.cluster.HTTPAddresses())
}

func (f *fixtureBuilder) packStandby(archive string) {
	f.t.Helper()
	n := f.standby.Node(1)
	dir := filepath.Dir(n.Dir())
	f.standby.WaitCaughtUp()
	f.writeManifest(dir)
	n.Kill()
	pack(f.t, dir, archive)
}

func (f *fixtureBuilder) packBackup(archive string) {
	f.t.Helper()
	dir := f.t.TempDir()
	ctl(f.t, f.n, "backup", filepath.Join(dir, backupFile))
	f.writeManifest(dir)
	pack(f.t, dir, archive)
}
