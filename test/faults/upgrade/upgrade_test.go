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
	older := harness.Revision(t, harness.From(t))
	t.Run("a rolling upgrade is noticed by the clients of the node alone", func(t *testing.T) { testRollingUpgrade(t, older) })
	t.Run("a cluster with a secret upgrades", func(t *testing.T) {
		upgradeOnce(t, older, "WARREN_SECRET=the secret of this cluster")
	})
	t.Run("a cluster takes up the cookie that it has ignored", func(t *testing.T) {
		if exec.Command("git", "cat-file", "-e", harness.From(t)+":cluster/admission").Run() == nil {
			t.Skip("the older revision uses the cookie")
		}
		r := upgradeOnce(t, older, "RABBITMQ_ERLANG_COOKIE=cookie")
		harness.Await(t, "the cookie is required", func() bool {
			return strings.Contains(r.cluster.Node(1).Log(), "all members use the cluster secret")
		}, nil)
	})
	t.Run("a node too old for its cluster ends and leaves it alone", func(t *testing.T) { testOldNodeRejected(t, older) })
}

// testRollingUpgrade replaces nodes one by one. The cluster keeps its feature level, and with it the
// way back, until the last node has the newer build.
func testRollingUpgrade(t *testing.T, older string) {
	newer := harness.Binary(t)
	r := startRollingRun(t, older)
	before := newestLevel(t, harness.From(t))
	r.awaitLevel(before)
	r.restart(1, newer)
	r.restart(2, newer)
	r.restart(2, older)
	r.restart(1, older)
	r.awaitLevel(before)
	for i := 1; i <= 3; i++ {
		r.restart(i, newer)
	}
	r.awaitLevel(newestLevel(t, ""))
	r.finish()
}

// upgradeOnce replaces nodes one by one, with an environment that does not change.
func upgradeOnce(t *testing.T, older string, env ...string) *rollingRun {
	r := startRollingRun(t, older, env...)
	for i := 1; i <= 3; i++ {
		r.restart(i, harness.Binary(t))
	}
	r.finish()
	return r
}

// newestLevel is the newest feature level that a build of this source knows, or of an older
// revision. 0: it is from before nodes said what they use.
func newestLevel(t *testing.T, rev string) int {
	t.Helper()
	source, err := os.ReadFile("../../../" + levelSourceFile)
	if rev != "" {
		source, err = exec.Command("git", "show", rev+":"+levelSourceFile).Output()
	}
	if found := regexp.MustCompile(`const LevelNewest = (\d+)`).FindSubmatch(source); err == nil && found != nil {
		level, _ := strconv.Atoi(string(found[1]))
		return level
	}
	return 0
}

const levelSourceFile = "fsm/meta/level.go"
