package chaos

import (
	"math/rand/v2"
	"testing"

	"warren/test/harness/nemesis"
)

// What was confirmed outlives killed nodes, and a queue that is full says the truth whatever
// is killed. Clients of the other nodes keep their connections and consumers.
func TestConfirmedMessagesSurviveKills(t *testing.T) { runSchedule(t, "kill-in-turn") }

func TestGracefulStopAndRestart(t *testing.T) { runSchedule(t, "stop-in-turn") }

func TestFrozenLeaderFailsOver(t *testing.T) { runSchedule(t, "freeze-leader") }

// The disk of the logs is full on one node, then on all of them, and has room again.
func TestFullLogDiskRecoversWithoutLoss(t *testing.T) {
	t.Run("wal", func(t *testing.T) { runSchedule(t, "full-logs") })
	if *roundsFlag >= manyRounds {
		t.Run("boltdb", func(t *testing.T) { runSchedule(t, "full-logs-boltdb") })
	}
}

// runSchedule lives through a schedule that does nothing to a network.
func runSchedule(t *testing.T, kind string) {
	t.Parallel()
	seed := *seedFlag
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed %d", seed)
	nemesis.Schedule{Kind: nemesis.Kinds(3, kind)[0], Nodes: 3, Seed: seed, Rounds: *roundsFlag, Loopback: true}.Live(t)
}
