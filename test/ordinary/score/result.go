// Package score compares the runs of an application on several brokers, and decides how many runs that takes.
package score

import (
	"cmp"
	"slices"
	"time"
)

// Result is the outcome of one run of an application.
type Result struct {
	Problem   string          // why the result is wrong; empty if it is right
	Elapsed   time.Duration   // from the start of the first job to the end of the last
	Latencies []time.Duration // of each job that was done
}

// Add includes a repetition of the run.
func (r *Result) Add(next Result) {
	r.Problem = cmp.Or(r.Problem, next.Problem)
	r.Elapsed += next.Elapsed
	r.Latencies = append(r.Latencies, next.Latencies...)
}

func (r Result) timePerJob() time.Duration { return r.Elapsed / time.Duration(len(r.Latencies)) }
func (r Result) p50() time.Duration        { return median(r.Latencies) }
func (r Result) p90() time.Duration        { return sorted(r.Latencies)[len(r.Latencies)*9/10] }

// Series is the runs of one application on one broker.
type Series []Result

// problem returns the first problem of any run.
func (s Series) problem() (first string) {
	for _, r := range s {
		first = cmp.Or(first, r.Problem)
	}
	return first
}

// right returns the runs that had the right result.
func (s Series) right() Series {
	return slices.DeleteFunc(slices.Clone(s), func(r Result) bool { return r.Problem != "" })
}

// values returns a figure of each run that had the right result.
func (s Series) values(figure func(Result) time.Duration) (values []time.Duration) {
	for _, r := range s.right() {
		values = append(values, figure(r))
	}
	return values
}

func sorted(values []time.Duration) []time.Duration { return slices.Sorted(slices.Values(values)) }

func median(values []time.Duration) time.Duration {
	s := sorted(values)
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}
