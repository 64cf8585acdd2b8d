package nemesis

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"warren/test/harness"
)

// releasedBinary returns the binary of the last released revision. It is built once per run.
func releasedBinary(t *testing.T) string {
	t.Helper()
	exe := filepath.Join(os.Getenv(dirEnv), releasedBinaryFile)
	if _, err := os.Stat(exe); err == nil {
		return exe
	}
	built := harness.BuildRevision(t, harness.BaseRevision(t))
	if err := os.Rename(built, exe); err != nil {
		t.Fatal(err)
	}
	return exe
}

// releasedBinaryFile is relative to the run's directory.
const releasedBinaryFile = "warren.landed"

// upgrade replaces the nodes with the build under test one at a time, while injecting faults. Before each
// step it waits until the cluster can tolerate the loss of a node.
func upgrade(r *Run, rnd *rand.Rand) {
	for _, i := range rnd.Perm(r.nodeCount) {
		x := i + 1
		maybeFault(r, rnd, x)
		r.awaitRedundancy()
		r.Stop(x)
		r.Cluster.Node(x).SetExe(harness.Binary(r.t))
		maybeNetworkFault(r, rnd)
		r.Start(x)
		maybeNetworkFault(r, rnd)
	}
	r.awaitRedundancy()
	r.recordEvent("all nodes are upgraded")
	maybeFault(r, rnd, 1+rnd.IntN(r.nodeCount))
}

// maybeFault kills or freezes node x, injects a network fault, or does nothing.
func maybeFault(r *Run, rnd *rand.Rand, x int) {
	switch rnd.IntN(4) {
	case 0:
		r.killFor(randDuration(rnd, 100, 1000), x)
	case 1:
		r.freezeFor(randDuration(rnd, 300, 2300), x)
	default:
		maybeNetworkFault(r, rnd)
	}
}
