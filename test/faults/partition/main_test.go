// Package partition tests a cluster whose network drops, rejects or delays packets, while nodes are also
// killed, frozen and replaced. It contains minimal regression cases and runs all schedules of
// test/harness/nemesis. It uses only AMQP clients.
package partition

import (
	"fmt"
	"os"
	"strconv"
	"testing"

	"warren/test/harness/nemesis"
)

// Environment variables of TestSchedules.
const (
	seedEnv  = "SEED"           // first seed; later schedules increment it
	seedsEnv = "SEEDS"          // number of schedules
	jobsEnv  = "JOBS"           // number of concurrent schedules
	nodesEnv = "NODES"          // cluster size
	kindsEnv = "KINDS"          // comma-separated schedule kinds; all if unset
	timeEnv  = "PARTITION_TIME" // duration after which no schedule is started, such as 3m
)

func TestMain(m *testing.M) { os.Exit(nemesis.Main(m)) }

// envInt returns the integer in an environment variable, or fallback if it is unset.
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
