//go:build nightly

package upgrade

import (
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
