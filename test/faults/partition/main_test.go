// Package partition holds what must be true of a cluster while the network
// between its nodes is cut, refuses, loses packets or is slow, and while nodes
// are killed, frozen and replaced meanwhile: minimal cases, and schedules of
// all kinds that test/harness/nemesis has. It knows AMQP's client side, and nothing
// inside a node.
package partition

import (
	"fmt"
	"os"
	"strconv"
	"testing"

	"warren/test/harness/nemesis"
)

// What a run of TestSchedules is made of.
const (
	seedEnv  = "SEED"           // of the first schedule; the next has the next
	seedsEnv = "SEEDS"          // how many schedules
	jobsEnv  = "JOBS"           // how many of them run beside each other
	nodesEnv = "NODES"          // of the cluster
	kindsEnv = "KINDS"          // of schedules, separated by commas; all if there is none
	timeEnv  = "PARTITION_TIME" // after which no further schedule begins, as in 3m
)

func TestMain(m *testing.M) { os.Exit(nemesis.Main(m)) }

// envInt is what an environment variable says, or else what there is without.
func envInt(name string, fallback int) int {
	text := os.Getenv(name)
	if text == "" {
		return fallback
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		panic(fmt.Sprintf("%s=%s is not a number", name, text))
	}
	return n
}
