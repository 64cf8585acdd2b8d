package upgrade

import (
	"strings"
	"testing"

	"warren/test/harness"
	"warren/test/harness/load"
)

// TestUpgradeFromOlderRevision builds the base revision, and runs the subtests that apply to it.
func TestUpgradeFromOlderRevision(t *testing.T) {
	base := harness.BaseRevision(t)
	oldBinary := harness.BuildRevision(t, base)
	oldLevel := revisionLevel(t, base)
	t.Run("rolling upgrade", func(t *testing.T) { testRollingUpgrade(t, oldBinary, oldLevel) })
	t.Run("with cluster secret", func(t *testing.T) {
		upgradeOnce(t, oldBinary, "WARREN_SECRET=the secret of this cluster")
	})
	if oldLevel >= levelStandby {
		t.Run("primary and standby", func(t *testing.T) { testPairUpgrade(t, oldBinary, oldLevel) })
	}
	if oldLevel >= levelHandoverTests {
		t.Run("stored handovers", func(t *testing.T) { testStoredHandovers(t, oldBinary, oldLevel) })
		t.Run("handovers under way", func(t *testing.T) { testRollingHandovers(t, oldBinary, oldLevel) })
	}
	if oldLevel < levelQueueChanges {
		t.Run("change of a queue", func(t *testing.T) { testChangeInMixedCluster(t, oldBinary) })
	}
	if ignoresCookie(t, base) {
		t.Run("previously ignored cookie is adopted", func(t *testing.T) { testCookieAdopted(t, oldBinary) })
	}
	t.Run("too old node exits", func(t *testing.T) {
		if oldLevel < workingTreeLevel(t) {
			testOldNodeRejected(t, oldBinary, oldLevel)
			return
		}
		level := workingTreeLevel(t) - 1
		testOldNodeRejected(t, harness.BuildRevision(t, revisionOfLevel(t, level)), level)
	})
}

func testCookieAdopted(t *testing.T, oldBinary string) {
	r := upgradeOnce(t, oldBinary, "RABBITMQ_ERLANG_COOKIE=cookie")
	harness.Await(t, "the cookie is required", func() bool {
		return strings.Contains(r.cluster.Node(1).Log(), "all members use the cluster secret")
	}, nil)
}

// testRollingUpgrade upgrades nodes one by one. With a hold, the cluster keeps its feature level, and so allows a
// downgrade, until the hold is released.
func testRollingUpgrade(t *testing.T, oldBinary string, oldLevel int) {
	newBinary := harness.Binary(t)
	r := startRollingRun(t, oldBinary, "WARREN_HOLD_FEATURE_LEVEL=true")
	awaitLevel(t, r.cluster, oldLevel)
	for _, binary := range []string{newBinary, oldBinary, newBinary} {
		for i := 1; i <= 3; i++ {
			r.restart(i, binary)
		}
		load.Pause(t.Context(), steadyTime)
		awaitLevel(t, r.cluster, oldLevel)
	}
	r.runCtl(1, "release_feature_level")
	awaitLevel(t, r.cluster, workingTreeLevel(t))
	r.finish()
}

// upgradeOnce upgrades the nodes one by one, without a downgrade. Both builds run with the environment
// variables in env.
func upgradeOnce(t *testing.T, oldBinary string, env ...string) *rollingRun {
	r := startRollingRun(t, oldBinary, env...)
	for i := 1; i <= 3; i++ {
		r.restart(i, harness.Binary(t))
	}
	awaitLevel(t, r.cluster, workingTreeLevel(t))
	r.finish()
	return r
}
