package sim

import (
	"iter"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"warren/test/sim/seeds"
)

// selectSeeds returns the seeds that the environment asks for: a range, or SEEDS, which is "all" or a list. The
// default is the seeds of ./test.sh.
func selectSeeds(t *testing.T, w seeds.Workload) iter.Seq[int] {
	switch list := os.Getenv("SEEDS"); {
	case os.Getenv("SEED")+os.Getenv("SCHEDULES")+os.Getenv("TIME") != "":
		return selectRange(t)
	case list == "all":
		return slices.Values(w.All())
	case list != "":
		return slices.Values(parseEnv(t, "SEEDS", nil, parseSeeds))
	}
	return slices.Values(w.Quick())
}

// selectRange returns consecutive seeds from SEED, and ends after SCHEDULES of them or after TIME.
func selectRange(t *testing.T) iter.Seq[int] {
	first, count := envNumber(t, "SEED", 1), envCount(t, "SCHEDULES", math.MaxInt)
	limit := envDuration(t, "TIME", math.MaxInt64)
	if limit == math.MaxInt64 && count == math.MaxInt {
		count = 20
	}
	return func(yield func(int) bool) {
		start := time.Now()
		for i := range count {
			if time.Since(start) >= limit || !yield(first+i) {
				return
			}
		}
	}
}

func parseSeeds(text string) (list []int, err error) {
	for field := range strings.FieldsSeq(text) {
		seed, err := strconv.Atoi(field)
		if err != nil {
			return nil, err
		}
		list = append(list, seed)
	}
	return list, nil
}
