package upgrade

import (
	"testing"

	"warren/test/harness"
	"warren/test/harness/load"
)

// baseRelease returns the binary and the feature level of the revision that may share a cluster with this build.
func baseRelease(t *testing.T) (binary string, level int) {
	base := harness.BaseRevision(t)
	return binaryOf(t, base), revisionLevel(t, base)
}

// With a hold, the cluster keeps its feature level, and so allows a downgrade, until the hold is released.
func TestRollingUpgradeAndDowngrade(t *testing.T) {
	oldBinary, oldLevel := baseRelease(t)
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

	ctl(t, r.cluster.Node(1), "release_feature_level")
	awaitLevel(t, r.cluster, workingTreeLevel(t))
	r.finish()
}
