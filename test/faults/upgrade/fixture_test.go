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

// fixturesEnv names the revision to create fixtures for.
const fixturesEnv = "FIXTURES"

// The feature levels from which a fixture has a feature. See fsm/meta/level.go.
const (
	levelStreams     = 13
	levelDeadLetters = 15
	levelPause       = 18
	levelKeyOrder    = 18
	levelAMQP10      = 19
	levelMQTT        = 20
	levelTrash       = 28
)

// TestMakeFixtures archives two data directories of a revision: one after a graceful stop and one after a
// later kill. It also archives a backup, and the data directory of a standby.
func TestMakeFixtures(t *testing.T) {
	rev := os.Getenv(fixturesEnv)
	if rev == "" {
		t.Fatalf("%s is not set; run make fixtures FROM=REV", fixturesEnv)
	}
	f := newFixtureBuilder(t, rev)
	dir := filepath.Dir(f.n.Dir())
	f.start()
	if f.level >= levelStandby {
		f.startStandby()
	}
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
	f.publishRound("second") // these stay in the log after the snapshot
	f.addLevelFeatures("second")
	f.leaveUnacked()
	f.writeManifest(dir)
	f.n.Stop()
	pack(t, dir, fixturePath(rev, stoppedFixture))

	f.start()
	f.publishRound("third")
	f.addLevelFeatures("third")
	f.leaveUnacked()
	if f.level >= levelBackup {
		f.packBackup(fixturePath(rev, backupFixture))
	}
	if f.standby != nil {
		f.packStandby(fixturePath(rev, standbyFixture))
	}
	f.writeManifest(dir)
	f.n.Kill()
	pack(t, dir, fixturePath(rev, killedFixture))
}

// lowerSnapshotThreshold edits the source to snapshot after 32 KiB of log instead of 256 MiB.
func lowerSnapshotThreshold(text string) string {
	return strings.Replace(text, "SnapshotBytes = 256 << 20", "SnapshotBytes = 32 << 10", 1)
}

// fixtureBuilder populates a node and records the expected contents in a manifest.
type fixtureBuilder struct {
	t           testing.TB
	level       int // the revision's feature level
	exe         string
	cluster     *harness.Cluster
	standby     *harness.Cluster // nil below levelStandby
	n           *harness.Node
	mqttAddress string
	ch          *amqp091.Channel
	manifest    *manifest
}

func newFixtureBuilder(t testing.TB, rev string) *fixtureBuilder {
	c := harness.New(t, 1, "--join", "")
	f := &fixtureBuilder{
		t:       t,
		level:   revisionLevel(t, rev),
		exe:     harness.BuildRevision(t, rev, lowerSnapshotThreshold),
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
	f.n.SetExe(f.exe)
	if f.level >= levelMQTT {
		f.mqttAddress = enableMQTT(t, f.n)
	}
	return f
}

// start starts the node, waits until it uses its highest feature level, and connects to it.
func (f *fixtureBuilder) start() {
	f.t.Helper()
	f.n.Start()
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

func (f *fixtureBuilder) awaitSnapshots(n *harness.Node) {
	f.t.Helper()
	groupsWithoutSnapshot := func() (groups []string) {
		groupDirs, _ := filepath.Glob(filepath.Join(n.Dir(), "groups", "*"))
		for _, group := range groupDirs {
			if found, _ := filepath.Glob(filepath.Join(group, "snapshots", "*")); len(found) == 0 {
				groups = append(groups, group)
			}
		}
		return groups
	}
	harness.Await(f.t, "each group has a snapshot", func() bool { return len(groupsWithoutSnapshot()) == 0 }, func() string { return fmt.Sprint("none in ", groupsWithoutSnapshot()) })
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
