package upgrade

import (
	"path/filepath"
	"testing"

	"warren/test/harness"
)

// backupFile is stored next to the manifest in an archive.
const backupFile = "all.backup"

func TestRestoreReleasedBackups(t *testing.T) {
	harness.Binary(t) // skips unless long tests are enabled
	for _, rev := range fixtureRevisions(t, backupFixture) {
		t.Run(rev, func(t *testing.T) {
			t.Parallel()
			checkBackup(t, fixturePath(rev, backupFixture))
		})
	}
}

// checkBackup restores an archived backup into a new node, and compares its contents with the manifest.
func checkBackup(t *testing.T, archive string) {
	dir := t.TempDir()
	unpack(t, archive, dir)
	c := newCluster(t, 1)
	n := c.Node(1)
	mqttAddress := enableMQTT(t, n)
	n.Start()
	c.WaitReady()
	awaitLevel(t, c, workingTreeLevel(t))
	ctl(t, n, "restore", filepath.Join(dir, backupFile))
	checkContents(t, n, mqttAddress, readManifest(t, dir))
}
