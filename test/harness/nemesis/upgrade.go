package nemesis

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"warren/test/harness"
)

// landed is the binary of the last revision that was landed, built once for all schedules of
// a run.
func landed(t *testing.T) string {
	t.Helper()
	exe := filepath.Join(os.Getenv(dirEnv), landedFile)
	if _, err := os.Stat(exe); err == nil {
		return exe
	}
	built := harness.Revision(t, harness.From(t))
	if err := os.Rename(built, exe); err != nil {
		t.Fatal(err)
	}
	return exe
}

// landedFile is in the folder of a run.
const landedFile = "warren.landed"

// upgrade replaces nodes by the build under test, one by one, while other things go wrong.
// Who upgrades waits until the cluster can do without the next node.
func upgrade(r *Run, rnd *rand.Rand) {
	for _, i := range rnd.Perm(r.n) {
		x := i + 1
		mishap(r, rnd, x)
		r.settled()
		r.Stop(x)
		r.Cluster.Node(x).Use(harness.Binary(r.t))
		weather(r, rnd)
		r.Start(x)
		weather(r, rnd)
	}
	r.settled()
	r.note("all nodes are upgraded")
	mishap(r, rnd, 1+rnd.IntN(r.n))
}

// mishap is something that happens to a node, to its links, or to nobody.
func mishap(r *Run, rnd *rand.Rand, x int) {
	switch rnd.IntN(4) {
	case 0:
		r.killFor(some(rnd, 100, 1000), x)
	case 1:
		r.freezeFor(some(rnd, 300, 2300), x)
	default:
		weather(r, rnd)
	}
}
