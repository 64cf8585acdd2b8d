package upgrade

import (
	"testing"

	"warren/test/harness"
)

// Without a hold, the feature level rises after the last node.
func TestLongRollingUpgradeWithClusterSecret(t *testing.T) {
	oldBinary, oldLevel := baseRelease(t)
	r := startRollingRun(t, oldBinary, "WARREN_SECRET=the secret of this cluster")
	awaitLevel(t, r.cluster, oldLevel)

	for i := 1; i <= 3; i++ {
		r.restart(i, harness.Binary(t))
	}
	awaitLevel(t, r.cluster, workingTreeLevel(t))
	r.finish()
}
