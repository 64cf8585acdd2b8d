package upgrade

import (
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/test/harness"
)

// olderRelease is too old to share a running cluster with this build. It is named as in its archives.
const olderRelease = "7ff4d34"

func unpackOlderCluster(t *testing.T) openedFixture {
	return unpackCluster(t, fixturePath(olderRelease, stoppedClusterFixture))
}

// setExe sets the binary of some nodes for their next start.
func (f openedFixture) setExe(exe string, nodes ...int) {
	for _, i := range nodes {
		f.Node(i).SetExe(exe)
	}
}

func TestHoldRefusesOldData(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{"server": nil, "check": {"--check"}} {
		t.Run(name, func(t *testing.T) {
			n := unpackOlderCluster(t).Node(1)
			n.Env("WARREN_HOLD_FEATURE_LEVEL=true")
			n.Flags(flags...)
			wantRefusal(t, n, "to migrate the data for good, remove WARREN_HOLD_FEATURE_LEVEL")
		})
	}
}

// An operator tries a rolling upgrade, and then stops all nodes, as the refusal advises.
func TestLongOlderMemberRefusesOldData(t *testing.T) {
	oldBinary := binaryOf(t, olderRelease)
	f := unpackOlderCluster(t)
	f.setExe(oldBinary, allNodes...)
	f.start(allNodes...)
	f.WaitReady()

	for _, i := range []int{1, 2} {
		f.Node(i).Stop()
		f.setExe(harness.Binary(t), i)
		wantRefusal(t, f.Node(i), meta.UpgradeAdvice)
	}

	f.Node(3).Stop()
	f.setExe(harness.Binary(t), 3)
	f.start(allNodes...)
	f.check(t, 1)
}

func TestLongNewNodeDoesNotJoinOlderCluster(t *testing.T) {
	oldBinary := binaryOf(t, olderRelease)
	c := harness.New(t, 2)
	member, joiner := c.Node(1), c.Node(2)
	member.SetExe(oldBinary)
	member.Flags("--join", "", "--bootstrap-expect", "1")
	member.Start()
	c.WaitReady()
	awaitLevel(t, c, revisionLevel(t, olderRelease))

	wantFailure(t, joiner, meta.UpgradeAdvice)
	st, err := c.Status(1)
	if err != nil || len(st.Members) != 1 {
		t.Errorf("members = %+v, %v; want one", st.Members, err)
	}
}

// The member has the longest log, so it would win an election against a node that had not caught up.
func TestLongOlderMemberReturnsAfterTheMigration(t *testing.T) {
	oldBinary := binaryOf(t, olderRelease)
	f := unpackCluster(t, fixturePath(olderRelease, killedClusterFixture))
	older, others := f.expected.Ahead, otherNodes(f.expected.Ahead)
	f.start(others...)
	f.WaitReady()
	awaitLevel(t, f.Cluster, workingTreeLevel(t))

	f.setExe(oldBinary, older)
	f.start(older)
	harness.Await(t, "a migrated node refuses the older one", func() bool {
		return strings.Contains(f.Node(others[0]).Log(), "the peer runs a version that is too old")
	}, f.Node(others[0]).Log)

	// Elections while it runs, in which its vote would make a majority.
	for _, i := range others {
		f.Node(i).Kill()
		f.start(i)
	}
	for _, i := range others {
		harness.Await(t, "a migrated node is ready", func() bool { return isReady(f.Cluster, i) }, nil)
	}
	if isReady(f.Cluster, older) {
		t.Error("the older node is ready")
	}

	f.Node(older).Kill()
	f.setExe(harness.Binary(t), older)
	f.rejoin(t, older)
	f.check(t, older)
	checkTailIsDropped(t, f.Node(older))
}

func isReady(c *harness.Cluster, node int) bool {
	code, _, err := c.Readiness(node)
	return err == nil && code == http.StatusOK
}

// wantRefusal is like wantFailure, and checks that the node's data directory is unchanged.
func wantRefusal(t *testing.T, n *harness.Node, phrases ...string) {
	t.Helper()
	before := describeFiles(t, n.Dir())
	wantFailure(t, n, phrases...)
	after := describeFiles(t, n.Dir())

	either := maps.Clone(before)
	maps.Copy(either, after)
	for _, path := range slices.Sorted(maps.Keys(either)) {
		if before[path] != after[path] {
			t.Errorf("the refusal changed %s from %q to %q", path, before[path], after[path])
		}
	}
}

// wantFailure starts a node, and checks that it exits with an error that has each phrase.
func wantFailure(t *testing.T, n *harness.Node, phrases ...string) {
	t.Helper()
	n.Start()
	n.AllowExit()
	if code := n.AwaitExit(); code == 0 {
		t.Errorf("%s exited with code 0, want an error", n.Name())
	}

	log := n.Log()
	for _, phrase := range phrases {
		if !strings.Contains(log, phrase) {
			t.Errorf("the log of %s lacks %q", n.Name(), phrase)
		}
	}
}

// describeFiles returns the type, or the size and hash, of everything in a data directory but the harness's log, by path.
func describeFiles(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.Name() == harness.LogFile {
			return err
		}
		files[path] = e.Type().String()
		if !e.Type().IsRegular() {
			return nil
		}

		file, err := os.Open(path)
		if err != nil {
			return err
		}
		defer file.Close()
		hash := sha256.New()
		size, err := io.Copy(hash, file)
		files[path] = fmt.Sprintf("%d bytes %x", size, hash.Sum(nil))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}
