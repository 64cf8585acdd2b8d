package sim

import (
	"fmt"
	"iter"
	"sync"
	"testing"

	"warren/test/sim/schedule"
	"warren/test/sim/scheduler"
	"warren/test/sim/search"
	"warren/test/sim/seeds"
	"warren/test/sim/situation"
)

// A search that has erased erasuresMin messages must have noticed noticedPercentMin of them.
const erasuresMin, noticedPercentMin = 1000, 95

type searchStats struct {
	sync.Mutex
	replayedPrograms, replayedShares               float64
	schedules, messages, failures, erased, noticed int
	hash                                           uint64 // the sum of the histories' hashes
}

func TestSchedules(t *testing.T) { searchSeeds(t, seeds.Queue) }

func TestAMQP10Schedules(t *testing.T) { searchSeeds(t, seeds.AMQP10) }

func TestPromiseSchedules(t *testing.T) { searchSeeds(t, seeds.Promises) }

func TestHandoverSchedules(t *testing.T) { searchSeeds(t, seeds.Handover) }

func TestInterruptionSchedules(t *testing.T) { searchSeeds(t, seeds.Interruption) }

// TestBlockSchedules also fails if a long search rarely gets to its subject.
func TestBlockSchedules(t *testing.T) {
	coverage, schedules := searchSeeds(t, seeds.Block)
	for _, state := range []string{situation.Blocked, situation.Paged} {
		if schedules >= 10 && coverage.Count(state) < schedules/4 {
			t.Errorf("%d of %d schedules had %s, want a quarter", coverage.Count(state), schedules, state)
		}
	}
}

// TestChangeSchedules also fails if a long search rarely gets to some kind of change.
func TestChangeSchedules(t *testing.T) {
	coverage, schedules := searchSeeds(t, seeds.Change)
	for _, state := range situation.ChangeStates() {
		if schedules >= 100 && coverage.Count(state) < schedules/20 {
			t.Errorf("%d of %d schedules had %s, want a twentieth", coverage.Count(state), schedules, state)
		}
	}
}

// TestUndoSchedules also fails if a long search rarely gets to its subject.
func TestUndoSchedules(t *testing.T) {
	coverage, schedules := searchSeeds(t, seeds.Undo)
	for _, state := range []string{situation.Undone, situation.Replayed, situation.Kept} {
		if schedules >= 100 && coverage.Count(state) < schedules/5 {
			t.Errorf("%d of %d schedules had %s, want a fifth", coverage.Count(state), schedules, state)
		}
	}
}

func TestJobSchedules(t *testing.T) { searchSeeds(t, seeds.Job) }

func TestClockSchedules(t *testing.T) { searchSeeds(t, seeds.Clock) }

func TestMQTTSchedules(t *testing.T) { searchSeeds(t, seeds.MQTT) }

func TestStandbySchedules(t *testing.T) { searchSeeds(t, seeds.Standby) }

func TestLinkSchedules(t *testing.T) { searchSeeds(t, seeds.Link) }

func TestStreamSchedules(t *testing.T) { searchSeeds(t, seeds.Stream) }

// runOrders runs a schedule in several orders of goroutines, beginning with its own. It stops at one that fails, and
// leaves that order in s.
func runOrders(pool *search.Pool, s *schedule.Schedule, orders int) search.Result {
	for remaining := orders; ; remaining-- {
		result := pool.Run(s.Marshal())
		if len(result.Violations) > 0 || remaining <= 1 {
			return result
		}
		s.Order++
	}
}

// searchSeeds runs the schedules of the selected seeds, until FAILURES of them have failed.
func searchSeeds(t *testing.T, w seeds.Workload) (_ *situation.Coverage, schedules int) {
	pool := newPool(t)
	failuresMax, orders := envCount(t, "FAILURES", 1), envCount(t, "ORDERS", 1)
	next, stop := iter.Pull(selectSeeds(t, w))
	defer stop()
	var total searchStats
	coverage := situation.NewCoverage()
	nextSeed := func() (seed int, ok bool) {
		total.Lock()
		defer total.Unlock()
		if total.failures >= failuresMax {
			return 0, false
		}
		return next()
	}
	var wg sync.WaitGroup
	for range workerCount(t) {
		wg.Go(func() {
			for seed, ok := nextSeed(); ok; seed, ok = nextSeed() {
				s := w.Generate(uint64(seed))
				result := runOrders(pool, s, orders)
				t.Logf("%s-%d has the hash %016x", w.Name, seed, result.Hash)
				total.add(result)
				coverage.Add(s, result.Situations)
				if len(result.Violations) > 0 {
					t.Fail()
					fmt.Print(shrinkAndReport(t, pool, s, result, fmt.Sprintf("seed-%s-%d", w.Name, seed)))
				}
			}
		})
	}
	wg.Wait()
	fmt.Print(coverage.Report())
	if total.erased > 0 {
		fmt.Printf("the model noticed an erased message in %d of %d programs without lossy features\n", total.noticed, total.erased)
	}
	if total.erased >= erasuresMin && 100*total.noticed < noticedPercentMin*total.erased {
		t.Errorf("the model must notice %d %% of the erased messages", noticedPercentMin)
	}
	if total.replayedPrograms > 0 {
		fmt.Printf("the reference broker followed %.0f %% of the steps in lockstep\n", 100*total.replayedShares/total.replayedPrograms)
	}
	if total.replayedPrograms >= 100 && total.replayedShares < total.replayedPrograms/2 {
		t.Error("the reference broker must follow half of the steps")
	}
	if scheduler.Deterministic() {
		fmt.Printf("the histories have the hash %016x\n", total.hash)
	}
	fmt.Printf("%d schedules, %d messages, %d violations\n", total.schedules, total.messages, total.failures)
	return coverage, total.schedules
}

func (t *searchStats) add(r search.Result) {
	t.Lock()
	defer t.Unlock()
	t.schedules, t.messages, t.failures = t.schedules+1, t.messages+r.Messages, t.failures+min(1, len(r.Violations))
	t.hash += r.Hash
	t.erased, t.noticed = t.erased+r.Erased, t.noticed+r.Noticed
	for _, share := range r.Replayed {
		t.replayedPrograms, t.replayedShares = t.replayedPrograms+1, t.replayedShares+share
	}
}
