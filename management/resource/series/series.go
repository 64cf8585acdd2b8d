// Package series formats sampled statistics for RabbitMQ's HTTP API: a value with its rate, its samples and
// their gaps.
package series

import (
	"slices"

	"warren/management/api"
)

// object is a resource of the API.
type object = map[string]any

// AddTrends adds statistics to an object, with their rates and samples. Message counters go into
// message_stats, unless all are 0, and the others at the top level. Unknown values are omitted.
func AddTrends(o object, t api.Trends, r *api.Ranges) {
	if t == nil {
		return
	}
	stats, nonZero := object{}, false
	for name, v := range withSums(t) {
		if name == api.RemovalsName {
			continue // not a number
		}
		to := o
		if api.IsMessageStat(name) {
			to, nonZero = stats, nonZero || v.Now != 0 || slices.ContainsFunc(v.Past, func(rise int64) bool { return rise != 0 })
		}
		if v.Doubt.Now == 0 {
			to[name] = v.Now
		}
		if d := details(name, v, r); len(d) > 0 || d != nil && v.Doubt.Now == 0 {
			to[name+"_details"] = d
		}
	}
	if nonZero && len(stats) > 0 {
		o["message_stats"] = stats
	}
}

// AddPartialTotals adds the known part of a sum of queue lengths, if the sum is unknown.
func AddPartialTotals(o object, t api.Trends) {
	if ready, unacked := t["messages_ready"], t["messages_unacknowledged"]; ready.Doubt.Now != 0 {
		o["partial_totals"] = object{
			"unknown_queues": ready.Doubt.Queues, "messages": ready.Now + unacked.Now, "messages_ready": ready.Now, "messages_unacknowledged": unacked.Now,
		}
	}
}

// withSums adds the statistics that are sums of others.
func withSums(t api.Trends) api.Trends {
	all := api.Trends{}
	for name, v := range t {
		all[name] = v
		switch name {
		case "messages_ready", "messages_unacknowledged":
			all = all.Add(api.Trends{"messages": v})
		case "deliver", "deliver_no_ack", "get", "get_no_ack":
			all = all.Add(api.Trends{"deliver_get": v})
		}
	}
	return all
}

// details returns the rate of a statistic, and its samples if they are requested, the latest first. Unknown
// samples are omitted, and listed as gaps.
func details(name string, t api.Trend, ranges *api.Ranges) object {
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
	all, counter := samplesOf(name, t, ranges), !api.IsGauge(name)
	samples, sum := make([]object, 0, len(all)), 0.0
	var change, ms int64
	for i, s := range all {
		// Keep the samples at both ends of a counter's gap, because clients need them to compute the rates of
		// the adjacent steps.
		if s.gap == 0 || counter && (i == 0 && t.Doubt.Now == 0 || i > 0 && all[i-1].gap == 0) {
			samples, sum = append(samples, object{"sample": s.value, "timestamp": s.ms}), sum+float64(s.value)
		}
		if i+1 < len(all) && !s.current && s.gap == 0 && (counter || all[i+1].gap == 0) {
			change, ms = change+s.value-all[i+1].value, ms+s.ms-all[i+1].ms
		}
	}
	if o["samples"] = samples; len(samples) > 0 {
		o["avg"] = sum / float64(len(samples))
	}
	if ms > 0 {
		o["avg_rate"] = float64(change) * 1000 / float64(ms)
	} else if t.Doubt.Rate == 0 {
		o["avg_rate"] = t.Rate
	}
	if gaps := gapsOf(all, ranges.Of(name).Step*1000); len(gaps) > 0 {
		o["gaps"] = gaps
	}
	return o
}

// sample is a value at a point in time. For a counter, gap applies to the step that ends at that time.
type sample struct {
	value, ms int64
	gap       api.Gap
	current   bool
}

// samplesOf returns the samples of a statistic, the latest first. The current value is added as the first
// sample if the step is longer than a tick, or if there is no history.
func samplesOf(name string, t api.Trend, ranges *api.Ranges) (all []sample) {
	step, counter, past := ranges.Of(name).Step, !api.IsGauge(name), t.Past
	for n := len(past) - 1; n >= 0 && t.Doubt.At(n) == api.NotSampled && (!counter || past[n] == 0); n-- {
		past = past[:n] // drop samples older than the retention period
	}
	if len(past) == 0 || step > api.TickSeconds {
		all = append(all, sample{t.Now, ranges.At.UnixMilli(), t.Doubt.Now, true})
		if len(past) > 0 {
			all[0].gap = max(t.Doubt.Now, t.Doubt.Late)
		}
	}
	ms, count := ranges.Until/step*step*1000, t.Now-t.Late
	for i, value := range past {
		if counter {
			value, count = count, count-value
		}
		all, ms = append(all, sample{value: value, ms: ms, gap: t.Doubt.At(i)}), ms-step*1000
	}
	if counter && len(past) > 0 {
		all = append(all, sample{value: count, ms: ms})
		for i := range all { // shift the values so that none is negative: the steps may include counts of a lost node that t.Now lacks
			all[i].value -= min(count, 0)
		}
	}
	return all
}

// gapsOf returns the periods without known samples, the latest first.
func gapsOf(all []sample, stepMs int64) (gaps []object) {
	for i, s := range all {
		if s.gap == 0 {
			continue
		}
		from := s.ms - stepMs
		if i+1 < len(all) {
			from = all[i+1].ms
		}
		if i == 0 || all[i-1].gap != s.gap {
			gaps = append(gaps, object{"to": s.ms, "reason": s.gap.String()})
		}
		gaps[len(gaps)-1]["from"] = from
	}
	return gaps
}

// AddState is Trends.AddState. As in RabbitMQ, the timestamp is null if the head message has none.
func AddState(o object, t api.Trends) {
	if s := t.State(); s != nil && !s.HeadUnread {
		o["head_message_timestamp"] = nil
	}
	t.AddState(o)
}
