package upgrade

import (
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"warren/test/harness"
)

func TestRollingRestartAffectsOnlyLocalClients(t *testing.T) {
	exe := harness.Binary(t)
	r := startRollingRun(t, exe)
	for i := 1; i <= 3; i++ {
		r.restart(i, exe)
	}
	r.finish()
}

func TestUpgradeFromOlderRevision(t *testing.T) {
	oldBinary := harness.BuildRevision(t, harness.BaseRevision(t))
	t.Run("rolling upgrade", func(t *testing.T) { testRollingUpgrade(t, oldBinary) })
	t.Run("with cluster secret", func(t *testing.T) {
		upgradeOnce(t, oldBinary, "WARREN_SECRET=the secret of this cluster")
	})
	t.Run("previously ignored cookie is adopted", func(t *testing.T) {
		if exec.Command("git", "cat-file", "-e", harness.BaseRevision(t)+":cluster/admission").Run() == nil {
			t.Skip("the older revision uses the cookie")
		}
		r := upgradeOnce(t, oldBinary, "RABBITMQ_ERLANG_COOKIE=cookie")
		harness.Await(t, "the cookie is required", func() bool {
			return strings.Contains(r.cluster.Node(1).Log(), "all members use the cluster secret")
		}, nil)
	})
	t.Run("too old node exits", func(t *testing.T) { testOldNodeRejected(t, oldBinary) })
}

// testRollingUpgrade upgrades nodes one by one. The cluster keeps its feature level, and so allows a
// downgrade, until the last node is upgraded.
func testRollingUpgrade(t *testing.T, oldBinary string) {
	newBinary := harness.Binary(t)
	r := startRollingRun(t, oldBinary)
	oldLevel := newestLevel(t, harness.BaseRevision(t))
	r.awaitLevel(oldLevel)
	r.restart(1, newBinary)
	r.restart(2, newBinary)
	r.restart(2, oldBinary)
	r.restart(1, oldBinary)
	r.awaitLevel(oldLevel)
	for i := 1; i <= 3; i++ {
		r.restart(i, newBinary)
	}
	r.awaitLevel(newestLevel(t, ""))
	r.finish()
}

// upgradeOnce upgrades the nodes one by one, without a downgrade. Both builds run with the environment
// variables in env.
func upgradeOnce(t *testing.T, oldBinary string, env ...string) *rollingRun {
	r := startRollingRun(t, oldBinary, env...)
	for i := 1; i <= 3; i++ {
		r.restart(i, harness.Binary(t))
	}
	r.finish()
	return r
}

// newestLevel returns the highest feature level of a revision, or of the working tree if rev is "". It
// returns 0 for revisions that predate feature levels.
func newestLevel(t *testing.T, rev string) int {
	t.Helper()
	source, err := os.ReadFile("../../../" + levelSourceFile)
	if rev != "" {
		source, err = exec.Command("git", "show", rev+":"+levelSourceFile).Output()
	}
	if match := regexp.MustCompile(`const LevelNewest = (\d+)`).FindSubmatch(source); err == nil && match != nil {
		level, _ := strconv.Atoi(string(match[1]))
		return level
	}
	return 0
}

const levelSourceFile = "fsm/meta/level.go"
