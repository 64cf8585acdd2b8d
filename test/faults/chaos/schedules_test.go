package chaos

import (
	"math/rand/v2"
	"testing"

	"warren/test/harness/nemesis"
)

// What was confirmed outlives killed nodes, and a queue that is full says the truth whatever
// is killed. Clients of the other nodes keep their connections and consumers.
func TestConfirmedMessagesOutliveKilledNodes(t *testing.T) { live(t, "kill-in-turn") }

func TestStoppedNodesHandOverAndComeBack(t *testing.T) { live(t, "stop-in-turn") }

func TestClusterGoesOnWhenALeaderHangs(t *testing.T) { live(t, "freeze-leader") }

// The disk of the logs is full on one node, then on all of them, and has room again.
func TestAFullLogDiskLosesNothingAndHeals(t *testing.T) {
	t.Run("wal", func(t *testing.T) { live(t, "full-logs") })
	if *roundsFlag >= manyRounds {
		t.Run("boltdb", func(t *testing.T) { live(t, "full-logs-boltdb") })
	}
}

// live lives through a schedule that does nothing to a network.
func live(t *testing.T, kind string) {
	t.Parallel()
	seed := *seedFlag
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed %d", seed)
	nemesis.Schedule{Kind: nemesis.Kinds(3, kind)[0], Nodes: 3, Seed: seed, Rounds: *roundsFlag, Loopback: true}.Live(t)
}
