package api

import "math"

// The values of Backlog.Trend.
const (
	Growing  = "growing"
	Draining = "draining"
	Steady   = "steady"
)

// Backlog describes how long a queue's ready and unacknowledged messages have waited, and how their number is
// changing.
type Backlog struct {
	AgeMs      int64 `json:"a"`           // time since the oldest message entered the queue
	LowerBound bool  `json:"l,omitempty"` // AgeMs is only a lower bound
	// Trend is empty while the leader has too few samples, or the samples show no single direction.
	Trend          string  `json:"t,omitempty"`
	Rate           float64 `json:"r,omitempty"` // messages per second: positive if Growing, negative if Draining
	EmptyInSeconds int64   `json:"e,omitempty"` // estimated time until the queue is empty; set only if Draining
}

// Backlog returns a queue's backlog, or nil if the queue is empty or its leader has not reported it.
func (t Trends) Backlog() *Backlog {
	if s := t.State(); s != nil {
		return s.Backlog
	}
	return nil
}

// addFields adds the known values to a queue's fields in the HTTP API or in ctl.
func (b *Backlog) addFields(fields map[string]any) {
	fields["oldest_message_age"], fields["oldest_message_age_lower_bound"] = b.AgeMs/1000, b.LowerBound
	if b.Trend != "" {
		fields["backlog_trend"], fields["backlog_rate"] = b.Trend, math.Round(b.Rate*100)/100
	}
	if b.Trend == Draining {
		fields["time_to_empty"] = b.EmptyInSeconds
	}
}
