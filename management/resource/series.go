package resource

import (
	"iter"
	"slices"

	"warren/management/api"
	"warren/management/column"
)

// This file formats sampled statistics for RabbitMQ's HTTP API: a value with its rate, its samples and their gaps.

// addTrends adds statistics to an object, with their rates and samples. Message counters go into
// message_stats, unless all are 0, and the others at the top level. Unknown values are omitted.
func addTrends(o object, t api.Trends, r *api.Ranges) { addSelectedTrends(o, t, r, nil) }

// addSelectedTrends is like addTrends, but computes rates and samples only for the selected fields.
func addSelectedTrends(o object, t api.Trends, r *api.Ranges, selected column.Selection) {
	if t == nil {
		return
	}
	stats, nonZero := object{}, false
	for name, v := range withSums(t) {
		if name == api.RemovalsName {
			continue // not a series
		}
		dst, needsDetails := o, selected.Has(name+"_details")
		if api.IsMessageStat(name) {
			needsDetails = selected.Has("message_stats")
			dst, nonZero = stats, nonZero || v.Now != 0 || slices.ContainsFunc(v.Past, func(increase int64) bool { return increase != 0 })
		}
		if v.Doubt.Now == 0 {
			dst[name] = v.Now
		}
		if !needsDetails {
			continue
		}
		if d := detailsObject(name, v, r); len(d) > 0 || d != nil && v.Doubt.Now == 0 {
			dst[name+"_details"] = d
		}
	}
	if nonZero && len(stats) > 0 {
		o["message_stats"] = stats
	}
}

// addPartialTotals adds the known part of a sum of queue lengths, if the sum is unknown.
func addPartialTotals(o object, t api.Trends) {
	if ready, unacked := t["messages_ready"], t["messages_unacknowledged"]; ready.Doubt.Now != 0 {
		o["partial_totals"] = object{
			"unknown_queues": ready.Doubt.Queues, "messages": ready.Now + unacked.Now, "messages_ready": ready.Now, "messages_unacknowledged": unacked.Now,
		}
	}
}

// sums lists the statistics that are sums of others.
var sums = map[string][]string{
	"messages":    {"messages_ready", "messages_unacknowledged"},
	"deliver_get": {"deliver", "deliver_no_ack", "get", "get_no_ack"},
}

// withSums yields the statistics, and the sums of which they have a term.
func withSums(t api.Trends) iter.Seq2[string, api.Trend] {
	return func(yield func(string, api.Trend) bool) {
		for name, v := range t {
			if !yield(name, v) {
				return
			}
		}

		for name, terms := range sums {
			if sum, hasTerm := sumOf(t, terms); hasTerm && !yield(name, sum) {
				return
			}
		}
	}
}

func sumOf(t api.Trends, terms []string) (sum api.Trend, hasTerm bool) {
	for _, term := range terms {
		if v, isKnown := t[term]; isKnown {
			sum, hasTerm = sum.Add(v), true
		}
	}
	return sum, hasTerm
}

// detailsObject returns the rate of a statistic, and its samples if they are requested, the latest first. Unknown
// samples are omitted, and listed as gaps.
func detailsObject(name string, t api.Trend, ranges *api.Ranges) object {
	if !api.HasPast(name) {
		return nil
	}
	o := object{}
	if t.Doubt.Rate == 0 {
		o["rate"] = t.Rate
	}
	if ranges.Of(name).Step == 0 {
		return o
	}
	points, isCounter := buildSamples(name, t, ranges), !api.IsGauge(name)
	samples, sum := make([]object, 0, len(points)), 0.0
	var change, elapsedMs int64
	for i, s := range points {
		// Keep the samples at both ends of a counter's gap, because clients need them to compute the rates of
		// the adjacent steps.
		if s.gap == 0 || isCounter && (i == 0 && t.Doubt.Now == 0 || i > 0 && points[i-1].gap == 0) {
			samples, sum = append(samples, object{"sample": s.value, "timestamp": s.timeMs}), sum+float64(s.value)
		}
		if i+1 < len(points) && !s.isCurrent && s.gap == 0 && (isCounter || points[i+1].gap == 0) {
			change, elapsedMs = change+s.value-points[i+1].value, elapsedMs+s.timeMs-points[i+1].timeMs
		}
	}
	if o["samples"] = samples; len(samples) > 0 {
		o["avg"] = sum / float64(len(samples))
	}
	if elapsedMs > 0 {
		o["avg_rate"] = float64(change) * 1000 / float64(elapsedMs)
	} else if t.Doubt.Rate == 0 {
		o["avg_rate"] = t.Rate
	}
	if gaps := findGaps(points, ranges.Of(name).Step*1000); len(gaps) > 0 {
		o["gaps"] = gaps
	}
	return o
}

// sample is a value at a point in time. For a counter, gap applies to the step that ends at that time.
type sample struct {
	value, timeMs int64
	gap           api.Gap
	isCurrent     bool
}

// buildSamples returns the samples of a statistic, the latest first. The current value is added as the first
// sample if the step is longer than a tick, or if there is no history.
func buildSamples(name string, t api.Trend, ranges *api.Ranges) (samples []sample) {
	step, isCounter, past := ranges.Of(name).Step, !api.IsGauge(name), t.Past
	for n := len(past) - 1; n >= 0 && t.Doubt.At(n) == api.NotSampled && (!isCounter || past[n] == 0); n-- {
		past = past[:n] // drop samples older than the retention period
	}
	if len(past) == 0 || step > api.TickSeconds {
		samples = append(samples, sample{t.Now, ranges.At.UnixMilli(), t.Doubt.Now, true})
		if len(past) > 0 {
			samples[0].gap = max(t.Doubt.Now, t.Doubt.Late)
		}
	}
	ms, count := ranges.Until/step*step*1000, t.Now-t.Late
	for i, value := range past {
		if isCounter {
			value, count = count, count-value
		}
		samples, ms = append(samples, sample{value: value, timeMs: ms, gap: t.Doubt.At(i)}), ms-step*1000
	}
	if isCounter && len(past) > 0 {
		samples = append(samples, sample{value: count, timeMs: ms})
		for i := range samples { // shift the values so that none is negative: the steps may include counts of a lost node that t.Now lacks
			samples[i].value -= min(count, 0)
		}
	}
	return samples
}

// findGaps returns the periods without known samples, the latest first.
func findGaps(samples []sample, stepMs int64) (gaps []object) {
	for i, s := range samples {
		if s.gap == 0 {
			continue
		}
		from := s.timeMs - stepMs
		if i+1 < len(samples) {
			from = samples[i+1].timeMs
		}
		if i == 0 || samples[i-1].gap != s.gap {
			gaps = append(gaps, object{"to": s.timeMs, "reason": s.gap.String()})
		}
		gaps[len(gaps)-1]["from"] = from
	}
	return gaps
}

// addState adds a queue's statistics that have no history. As in RabbitMQ, the timestamp is null if the head
// message has none.
func addState(o object, t api.Trends) {
	if s := t.State(); s != nil && !s.HeadUnread {
		o["head_message_timestamp"] = nil
	}
	t.AddState(o)
}
