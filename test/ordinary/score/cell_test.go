package score

import (
	"testing"
	"time"
)

// wrong stands for a run with a wrong result, in a list of milliseconds.
const wrong = 0

// play runs rounds until a cell has its verdict. Each broker repeats its list of times.
func play(times [4][]int) *Cell {
	brokers := []Broker{{"new", Tested}, {"old", Release}, {"older", Release}, {"other", Reference}}
	c := &Cell{RoundsMin: 1, Brokers: brokers, Runs: map[Broker]Series{}}
	for round := 0; c.Needs(brokers[0]); round++ {
		results := map[Broker]Result{}
		for i, b := range brokers {
			if c.Needs(b) {
				results[b] = resultOf(times[i][round%len(times[i])])
			}
		}
		for b, r := range results {
			c.Runs[b] = append(c.Runs[b], r)
		}
	}
	return c
}

func resultOf(milliseconds int) Result {
	if milliseconds == wrong {
		return Result{Problem: "0 of 1 jobs done"}
	}
	d := time.Duration(milliseconds) * time.Millisecond
	return Result{Elapsed: d, Latencies: []time.Duration{d}}
}

func TestVerdictAndRounds(t *testing.T) {
	for name, test := range map[string]struct {
		times  [4][]int
		want   Verdict
		rounds int
	}{
		"only the reference is faster":  {[4][]int{{100}, {100}, {100}, {1}}, OK, 1},
		"within the tolerance":          {[4][]int{{115}, {100}, {100}, {1}}, OK, 3},
		"below the floor":               {[4][]int{{2}, {1}, {1}, {1}}, OK, 1},
		"one slow run":                  {[4][]int{{900, 100, 100}, {100}, {100}, {1}}, OK, 3},
		"worse than the better release": {[4][]int{{125}, {200}, {100}, {1}}, Worse, 5},
		"worse, with varying runs":      {[4][]int{{130, 140, 105}, {100, 90, 110}, {200}, {1}}, Worse, 11},
		"too varied to tell":            {[4][]int{{200, 200, 100}, {100, 100, 200}, {200}, {1}}, Noisy, 11},
		"one release is wrong":          {[4][]int{{200}, {wrong}, {100}, {1}}, Worse, 5},
		"all others are wrong":          {[4][]int{{200}, {wrong}, {wrong}, {wrong}}, OK, 1},
		"one wrong result":              {[4][]int{{200, wrong}, {100}, {100}, {1}}, Wrong, 2},
	} {
		c := play(test.times)
		got, _ := c.Judge()
		if got != test.want || len(c.Runs[c.Brokers[0]]) != test.rounds {
			t.Errorf("want %v after %d rounds, got:\n%s", test.want, test.rounds, Table(name, []*Cell{c}))
		}
	}
}

func TestFurtherRoundsOmitTheReferenceAndWrongReleases(t *testing.T) {
	c := play([4][]int{{200}, {wrong}, {100}, {1}})
	for i, want := range []int{5, 1, 5, 1} {
		b := c.Brokers[i]
		if len(c.Runs[b]) != want {
			t.Errorf("%s ran %d times, want %d", b.Name, len(c.Runs[b]), want)
		}
	}
}

func TestUntimedCellJudgesOnlyTheResult(t *testing.T) {
	tested, release := Broker{"new", Tested}, Broker{"old", Release}
	for milliseconds, want := range map[int]Verdict{900: OK, wrong: Wrong} {
		runs := map[Broker]Series{tested: {resultOf(milliseconds)}, release: {resultOf(100)}}
		c := &Cell{RoundsMin: 1, Untimed: true, Brokers: []Broker{tested, release}, Runs: runs}
		if got, _ := c.Judge(); got != want {
			t.Errorf("want %v, got:\n%s", want, Table("untimed", []*Cell{c}))
		}
	}
}
