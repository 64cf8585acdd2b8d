package statistics

import (
	"maps"
	"math"
	"slices"

	"warren/frontend"
	"warren/management/api"
	"warren/mq"
)

// samplesMax is the maximum number of samples returned for a metric.
const samplesMax = 400

// Trends returns the local values and history of the objects, in the same order. The entry for an unknown
// object is nil.
func (s *Sampler) Trends(objects []api.ObjectRef, ranges *api.Ranges) []api.Trends {
	var queues []mq.QueueID
	for _, t := range objects {
		if t.Kind == api.ObjectQueue {
			queues = append(queues, mq.QueueID(t.ID))
		}
	}
	v, queueStats := s.src.Broker.View(), s.src.Broker.QueueStats(queues)
	clients := s.clientRows(objects)
	var vhosts map[string][]int64
	if slices.ContainsFunc(objects, func(t api.ObjectRef) bool { return t.Kind == api.ObjectVHost }) {
		vhosts = s.vhostRows(false, func(*frontend.Traffic) {})
	}
	all := make([]api.Trends, len(objects))
	for i, t := range objects {
		k := keyOf(t)
		trendsOf := func(names []string, row []int64) api.Trends {
			return s.buildTrends(s.finderFor(k, 0, row, ranges.Idle), names, row, ranges)
		}
		switch t.Kind {
		case api.ObjectCluster, api.ObjectNode:
			if t.Kind == api.ObjectCluster || t.Name == s.src.Node {
				all[i] = s.totalTrends(t.Kind, totalRow(new(s.src.NodeInfo())), ranges)
			}
		case api.ObjectQueue:
			q := v.QueueByID(mq.QueueID(t.ID))
			if stats, ok := queueStats[mq.QueueID(t.ID)]; ok && q != nil {
				all[i] = s.queueTrends(q, &stats, ranges)
			} else if q != nil {
				all[i] = s.queueTrends(q, nil, ranges)
			}
		case api.ObjectExchange:
			in, out := s.src.Broker.ExchangeStats(t.VHost, t.Name)
			dropped, returned := s.src.Broker.ExchangeUnroutable(t.VHost, t.Name)
			all[i] = trendsOf(exchangeNames, []int64{int64(in), int64(out), int64(dropped), int64(returned)})
		case api.ObjectVHost:
			row := vhosts[t.VHost]
			if row == nil {
				row = make([]int64, len(vhostNames))
			}
			all[i] = s.buildTrends(func(from, step int64) *series {
				return s.finderFor(k, 0, s.latestVHostRow(t.VHost), ranges.Idle)(from, step)
			}, vhostNames, row, ranges)
		case api.ObjectConnection, api.ObjectChannel:
			names := connectionNames
			if t.Kind == api.ObjectChannel {
				names = messageNames
			}
			if row := clients[k]; row != nil {
				all[i] = trendsOf(names, row)
			}
		}
	}
	return all
}

func keyOf(ref api.ObjectRef) key {
	return key{Kind: byte(ref.Kind), ID: ref.ID, VHost: ref.VHost, Name: ref.Name}
}

// totalTrends returns the statistics of the node, or its part of the cluster's. row has the current values.
func (s *Sampler) totalTrends(kind api.ObjectKind, row []int64, r *api.Ranges) api.Trends {
	all := s.buildTrends(s.totalSeries, totalNames, row, r)
	if kind == api.ObjectNode { // message metrics are reported for the cluster
		maps.DeleteFunc(all, func(name string, _ api.Trend) bool { return api.IsOfMessages(name) })
	}
	return all
}

// finderFor returns a seriesFinder for an object, which must be called with s.mu held. If includeIdle is set,
// the series also covers the periods without changes; see store.extendedSeries.
func (s *Sampler) finderFor(k key, since int64, idleRow []int64, includeIdle bool) seriesFinder {
	return func(from, step int64) *series {
		st, row := s.storeFor(k, from, step, idleRow)
		if !includeIdle {
			return st.get(k)
		}
		return st.extendedSeries(k, since, row)
	}
}

// seriesFinder returns the best series for samples that start at tick from and are step ticks apart.
type seriesFinder func(from, step int64) *series

// clientRows returns the rows of the local connections that objects refers to, and of their channels.
func (s *Sampler) clientRows(objects []api.ObjectRef) map[key][]int64 {
	rows, visited := map[key][]int64{}, map[string]bool{}
	for _, t := range objects {
		if (t.Kind == api.ObjectConnection || t.Kind == api.ObjectChannel) && !visited[t.Name] {
			visited[t.Name] = true
			s.src.Clients.TrafficOf(t.Name, func(t *frontend.Traffic) {
				k, row := trafficRow(t)
				rows[k] = row
			})
		}
	}
	return rows
}

// buildTrends combines an object's current values with its history.
func (s *Sampler) buildTrends(find seriesFinder, names []string, row []int64, r *api.Ranges) api.Trends {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, rates := make(api.Trends, len(names)), latestRates(find(s.tick-1, 1), s.tick)
	for i, name := range names {
		trend := api.Trend{Now: row[i], Rate: rates.sum(i)}
		if want := r.Of(name); want.Step > 0 {
			until, step, n := ticksOf(r, want)
			if x := find(until-int64(n)*step, step); x != nil {
				trend.Past = metricSamples(x, i, until, step, n, !api.IsGauge(name))
				if latest := metricSamples(x, i, until, step, 1, false); len(latest) == 1 && !api.IsGauge(name) {
					trend.Late = row[i] - latest[0]
				}
			}
		}
		all[name] = trend
	}
	return all
}

// ticksOf returns the tick of a range's latest sample, the ticks between samples, and their number.
func ticksOf(r *api.Ranges, want api.Range) (until, step int64, n int) {
	step = max(want.Step/tickSeconds, 1)
	return r.Until / tickSeconds / step * step, step, int(min(want.Age/(step*tickSeconds)+1, samplesMax))
}

// firstTickOf returns the earliest tick that the ranges need, and whether they select any samples.
func firstTickOf(r *api.Ranges) (first int64, wantsPast bool) {
	first = math.MaxInt64
	for _, want := range []api.Range{r.Lengths, r.Rates, r.Data, r.Node} {
		if want.Step > 0 {
			until, step, n := ticksOf(r, want)
			first, wantsPast = min(first, until-int64(n)*step), true
		}
	}
	return first, wantsPast
}

// totalSeries returns the finest series of node totals that reaches back to tick, or else the finest of those
// that reach back furthest.
func (s *Sampler) totalSeries(tick, _ int64) *series {
	best := &s.totals[0]
	for i := range s.totals {
		x := &s.totals[i]
		if best.firstTick <= tick {
			break
		}
		if x.firstTick < best.firstTick {
			best = x
		}
	}
	return best
}

// rates has the change per second of each metric of a row. It is nil if they are unknown.
type rates []float64

// latestRates returns those of the last tick. x may be nil.
func latestRates(x *series, tick int64) (all rates) {
	if x == nil {
		return nil
	}

	var latest []int64
	x.eachRow(tick, 1, 2, func(row []int64) {
		if latest == nil {
			latest = slices.Clone(row)
			return
		}

		all = make(rates, len(row))
		for i, before := range row {
			all[i] = float64(latest[i]-before) / tickSeconds
		}
	})
	return all
}

func (r rates) sum(indexes ...int) (sum float64) {
	if r == nil {
		return 0
	}

	for _, i := range indexes {
		sum += r[i]
	}
	return sum
}

// metricSamples returns the values of one metric at n ticks or, if increases is set, the increases between
// them.
func metricSamples(x *series, index int, until, step int64, n int, increases bool) []int64 {
	var all []int64
	x.eachRow(until, step, n, func(row []int64) { all = append(all, row[index]) })
	if !increases || len(all) == 0 {
		return all
	}
	for i := range len(all) - 1 {
		all[i] -= all[i+1]
	}
	return all[:len(all)-1]
}
