package score

import (
	"fmt"
	"slices"
	"time"
)

const (
	// tolerance is the largest acceptable ratio of two medians. Before roundsToTrust, the stricter earlyTolerance
	// applies, because one lucky run must not hide a regression.
	tolerance, earlyTolerance = 1.2, 1.1
	roundsToTrust             = 3
	// From roundsToFail on, a build fails if its best run is beyond the tolerance of the release's worst run.
	roundsToFail = 5
	// From roundsMax on, it fails if its median is, and it loses at least lostShareMin of all pairs of runs. Two equal
	// builds do the latter about once in 500 times.
	roundsMax    = 11
	lostShareMin = 0.85

	// Smaller differences in a latency, and in the duration of a whole run, do not count.
	latencyFloor, runFloor = 2 * time.Millisecond, 25 * time.Millisecond
)

// Role is the part of a broker in a comparison.
type Role int

const (
	Tested    Role = iota // the build that is judged
	Release               // a build that it must match
	Reference             // a broker that is only shown
)

// Broker identifies a broker in a comparison.
type Broker struct {
	Name string
	Role Role
}

// Verdict is the state of a cell. Later values take precedence.
type Verdict int

const (
	OK    Verdict = iota
	Noisy         // a median is beyond the tolerance, but the runs vary too much to tell
	Open          // more rounds are needed
	Worse
	Wrong
)

func (v Verdict) String() string { return [...]string{"ok", "noisy", "open", "WORSE", "WRONG"}[v] }

// Cell holds the runs of one application in one surrounding.
type Cell struct {
	Application string
	RoundsMin   int
	Untimed     bool     // only the result is judged
	Brokers     []Broker // the first is the tested one
	Runs        map[Broker]Series
}

// Needs reports whether a broker should run in the next round.
func (c *Cell) Needs(b Broker) bool {
	runs := c.Runs[b]
	verdict, _ := c.Judge()
	switch {
	case verdict != Open:
		return false
	case len(runs) < c.RoundsMin:
		return true
	default:
		return b.Role != Reference && len(runs.right()) > 0
	}
}

// Judge compares each figure of the tested build with each release that had a right result, and so with the best one.
func (c *Cell) Judge() (verdict Verdict, reason string) {
	tested := c.Runs[c.Brokers[0]]
	if tested.problem() != "" {
		return Wrong, tested.problem()
	}
	if len(tested) < c.RoundsMin {
		return Open, ""
	}
	if c.Untimed {
		return OK, "speed is not judged"
	}
	releases := c.comparableReleases()
	if len(releases) == 0 {
		return OK, "no release had the right result"
	}
	figures := []struct {
		name  string
		of    func(Result) time.Duration
		floor time.Duration
	}{
		{"time per job", Result.timePerJob, runFloor / time.Duration(len(tested[0].Latencies))},
		{"p50", Result.p50, latencyFloor},
		{"p90", Result.p90, latencyFloor},
	}
	for _, release := range releases {
		for _, f := range figures {
			ours, theirs := tested.values(f.of), c.Runs[release].values(f.of)
			v := judgeFigure(ours, theirs, f.floor)
			if v > verdict {
				verdict = v
				reason = fmt.Sprintf("%s is %.2f times that of %s", f.name, float64(median(ours))/float64(median(theirs)), release.Name)
			}
		}
	}
	return verdict, reason
}

func (c *Cell) comparableReleases() []Broker {
	return slices.DeleteFunc(slices.Clone(c.Brokers), func(b Broker) bool {
		return b.Role != Release || len(c.Runs[b].right()) == 0
	})
}

func judgeFigure(ours, theirs []time.Duration, floor time.Duration) Verdict {
	rounds := len(ours)
	ratioMax := tolerance
	if rounds < roundsToTrust {
		ratioMax = earlyTolerance
	}
	exceeds := func(a, b time.Duration) bool { return a-b > floor && float64(a) > ratioMax*float64(b) }
	switch {
	case !exceeds(median(ours), median(theirs)):
		return OK
	case rounds >= roundsToFail && exceeds(slices.Min(ours), slices.Max(theirs)):
		return Worse
	case rounds < roundsMax:
		return Open
	case lostShare(ours, theirs) >= lostShareMin:
		return Worse
	default:
		return Noisy
	}
}

// lostShare returns the share of all pairs of runs in which ours is slower. It is the statistic of the Mann-Whitney test.
func lostShare(ours, theirs []time.Duration) float64 {
	lost := 0
	for _, a := range ours {
		for _, b := range theirs {
			if a > b {
				lost++
			}
		}
	}
	return float64(lost) / float64(len(ours)*len(theirs))
}
