// Package chaos tests a cluster of real processes while they are killed, frozen and restarted. It uses only
// AMQP clients and the harness.
package chaos

import (
	"flag"
	"os"
	"strconv"
	"testing"

	"warren/test/harness"
)

// Environment variables and defaults for the length of a run. More rounds find more bugs; the default suits
// routine runs.
const (
	roundsEnv     = "ROUNDS"
	roundsDefault = 3
	manyRounds    = 20     // at this many rounds, all test variants run
	seedEnv       = "SEED" // seeds the fault timing; random if unset
)

var (
	roundsFlag = flag.Int("rounds", roundsFromEnv(), "number of rounds of node kills")
	seedFlag   = flag.Uint64("seed", seedFromEnv(), "seed for the fault timing; 0 picks a random seed")
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func roundsFromEnv() int {
	if n, err := strconv.Atoi(os.Getenv(roundsEnv)); err == nil && n > 0 {
		return n
	}
	return roundsDefault
}

func seedFromEnv() uint64 {
	n, _ := strconv.ParseUint(os.Getenv(seedEnv), 10, 64)
	return n
}
