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

func TestARollingRestartIsNoticedByTheClientsOfTheNodeAlone(t *testing.T) {
	exe := harness.Binary(t)
	r := begin(t, exe)
	for i := 1; i <= 3; i++ {
		r.restart(i, exe)
	}
	r.end()
}

func TestFromAnOlderRevision(t *testing.T) {
	older := harness.Revision(t, harness.From(t))
	t.Run("a rolling upgrade is noticed by the clients of the node alone", func(t *testing.T) { upgrade(t, older) })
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
	t.Run("a node too old for its cluster ends and leaves it alone", func(t *testing.T) { goBack(t, older) })
}

// upgrade replaces nodes one by one. The cluster keeps its feature level, and with it the
// way back, until the last node has the newer build.
func upgrade(t *testing.T, older string) {
	newer := harness.Binary(t)
	r := begin(t, older)
	before := knows(t, harness.From(t))
	r.await(before)
	r.restart(1, newer)
	r.restart(2, newer)
	r.restart(2, older)
	r.restart(1, older)
	r.await(before)
	for i := 1; i <= 3; i++ {
		r.restart(i, newer)
	}
	r.await(knows(t, ""))
	r.end()
}

// upgradeOnce replaces nodes one by one, with an environment that does not change.
func upgradeOnce(t *testing.T, older string, env ...string) *tour {
	r := begin(t, older, env...)
	for i := 1; i <= 3; i++ {
		r.restart(i, harness.Binary(t))
	}
	r.end()
	return r
}

// knows is the newest feature level that a build of this source knows, or of an older
// revision. 0: it is from before nodes said what they use.
func knows(t *testing.T, rev string) int {
	t.Helper()
	source, err := os.ReadFile("../../../" + levels)
	if rev != "" {
		source, err = exec.Command("git", "show", rev+":"+levels).Output()
	}
	if found := regexp.MustCompile(`const LevelNewest = (\d+)`).FindSubmatch(source); err == nil && found != nil {
		level, _ := strconv.Atoi(string(found[1]))
		return level
	}
	return 0
}

const levels = "fsm/meta/level.go"
