package chaos

import (
	"math/rand/v2"
	"testing"

	"warren/test/harness/nemesis"
)

// Confirmed messages survive node kills, and messages refused by a full queue are never delivered. Clients of
// the other nodes keep their connections and consumers.
func TestConfirmedMessagesSurviveKills(t *testing.T) { runSchedule(t, "kill-in-turn") }

func TestGracefulStopAndRestart(t *testing.T) { runSchedule(t, "stop-in-turn") }

func TestFrozenLeaderFailsOver(t *testing.T) { runSchedule(t, "freeze-leader") }

// The log disk fills up on one node, then on all nodes, and is then freed.
func TestFullLogDiskRecoversWithoutLoss(t *testing.T) {
	t.Run("wal", func(t *testing.T) { runSchedule(t, "full-logs") })
	if *roundsFlag >= manyRounds {
		t.Run("boltdb", func(t *testing.T) { runSchedule(t, "full-logs-boltdb") })
	}
}

// runSchedule runs a schedule that needs no network faults.
func runSchedule(t *testing.T, kind string) {
	t.Parallel()
	seed := *seedFlag
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed %d", seed)
	nemesis.Schedule{Kind: nemesis.Kinds(3, kind)[0], Nodes: 3, Seed: seed, Rounds: *roundsFlag, Loopback: true}.Execute(t)
}
