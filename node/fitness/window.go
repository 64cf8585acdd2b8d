package fitness

import (
	"slices"
	"time"
)

// window holds the latest samples of a duration.
type window struct {
	size    int           // the most samples that it holds
	ageMax  time.Duration // older samples are ignored
	samples []sample      // the oldest first
}

type sample struct {
	at    time.Time
	value time.Duration
}

func (w *window) add(now time.Time, value time.Duration) {
	if len(w.samples) == w.size {
		w.samples = slices.Delete(w.samples, 0, 1)
	}
	w.samples = append(w.samples, sample{now, value})
}

// sortedValues returns the recent values in ascending order, or nil if they do not fill half of the window.
func (w *window) sortedValues(now time.Time) (values []time.Duration) {
	for _, s := range w.samples {
		if now.Sub(s.at) <= w.ageMax {
			values = append(values, s.value)
		}
	}
	if len(values) <= w.size/2 {
		return nil
	}
	slices.Sort(values)
	return values
}

// newSyncWindow returns a window for the mean time of a log write in each second that had one.
func newSyncWindow() window { return window{size: 7, ageMax: time.Minute} }

// median returns the typical value, which a few slow samples do not change. It returns false if that is unknown.
func (w *window) median(now time.Time) (figure, bool) {
	values := w.sortedValues(now)
	if values == nil {
		return figure{}, false
	}
	return figure{usual: values[(len(values)-1)/2], peak: slices.Max(values)}, true
}

// newProbeWindow returns a window for the round-trip times of probes.
func newProbeWindow() window { return window{size: 20, ageMax: 30 * time.Second} }

// lateProbes is how many probes of a window must be late. A single pause, however long, delays only one.
const lateProbes = 5

// recurringDelay returns the time by which lateProbes samples exceed the smallest one, which stands for the
// distance between the nodes. It returns false if that is unknown.
func (w *window) recurringDelay(now time.Time) (figure, bool) {
	values := w.sortedValues(now)
	if values == nil {
		return figure{}, false
	}
	return figure{usual: values[len(values)-lateProbes] - values[0], peak: slices.Max(values) - values[0]}, true
}
