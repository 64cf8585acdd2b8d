package statistics

import (
	"maps"
	"slices"

	"warren/amqp"
	"warren/management/api"
	"warren/mq"
)

// samplesMax is how many samples there are of a number at most.
const samplesMax = 400

// Trends are the numbers of some things and their past, as this node knows them. They are
// in the same order, and nil for what it does not know.
func (s *Sampler) Trends(things []api.Thing, ranges *api.Ranges) []api.Trends {
	var queues []mq.QueueID
	for _, t := range things {
		if t.Kind == api.ThingQueue {
			queues = append(queues, mq.QueueID(t.ID))
		}
	}
	led := s.from.Broker.QueueStats(queues)
	clients := s.clientRows(things)
	var vhosts map[string][]int64
	if slices.ContainsFunc(things, func(t api.Thing) bool { return t.Kind == api.ThingVHost }) {
		vhosts = s.vhostRows(false, func(*amqp.Traffic) {})
	}
	all := make([]api.Trends, len(things))
	for i, t := range things {
		k := key{Kind: byte(t.Kind), ID: t.ID, VHost: t.VHost, Name: t.Name}
		switch t.Kind {
		case api.ThingCluster, api.ThingNode:
			if t.Kind == api.ThingCluster || t.Name == s.from.Node {
				f := s.from.Figures()
				all[i] = s.trends(nil, totalNames, totalRow(&f), ranges)
			}
			if t.Kind == api.ThingNode { // messages are of the cluster
				maps.DeleteFunc(all[i], func(name string, _ api.Trend) bool { return api.IsOfMessages(name) })
			}
		case api.ThingQueue:
			q, here := led[mq.QueueID(t.ID)]
			if !here {
				continue
			}
			all[i] = s.trends(&k, queueNames, queueRow(&q), ranges)
			if q.Led { // by these we know that its leader has answered
				for name, value := range queueGauges {
					all[i][name] = api.Trend{Now: int64(value(&q))}
				}
			}
			if q.Counted {
				all[i][api.RemovalsName] = api.Trend{Removals: &api.Removals{Present: q.Present, Removed: q.Removed}}
			}
		case api.ThingExchange:
			in, out := s.from.Broker.ExchangeStats(t.VHost, t.Name)
			all[i] = s.trends(&k, exchangeNames, []int64{int64(in), int64(out)}, ranges)
		case api.ThingVHost:
			row := vhosts[t.VHost]
			if row == nil {
				row = make([]int64, len(vhostNames))
			}
			all[i] = s.trends(&k, vhostNames, row, ranges)
		case api.ThingConnection, api.ThingChannel:
			names := connectionNames
			if t.Kind == api.ThingChannel {
				names = messageNames
			}
			if row := clients[k]; row != nil {
				all[i] = s.trends(&k, names, row, ranges)
			}
		}
	}
	return all
}

// clientRows are the numbers of those of some things that are connections and channels
// of this node.
func (s *Sampler) clientRows(things []api.Thing) map[key][]int64 {
	rows := map[key][]int64{}
	for _, t := range things {
		if t.Kind == api.ThingConnection || t.Kind == api.ThingChannel {
			rows[key{Kind: byte(t.Kind), ID: t.ID, Name: t.Name}] = nil
		}
	}
	if len(rows) == 0 {
		return nil
	}
	s.from.AMQP.EachTraffic(false, func(t *amqp.Traffic) {
		k, row := trafficRow(t)
		if _, asked := rows[k]; asked {
			rows[k] = row
		}
	})
	return rows
}

// trends puts the past of a thing to its numbers, or that of this node with no key.
func (s *Sampler) trends(k *key, names []string, row []int64, r *api.Ranges) api.Trends {
	s.mu.Lock()
	defer s.mu.Unlock()
	of := s.total
	if k != nil {
		of = func(int64) *series { return s.things.get(*k) }
	}
	all := api.Trends{}
	for i, name := range names {
		t := api.Trend{Now: row[i]}
		if x := of(s.tick - 1); x != nil {
			t.Rate = rate(x, s.tick, i)
		}
		if want := r.Of(name); want.Step > 0 {
			step := max(want.Step/tickSeconds, 1)
			n := min(want.Age/(step*tickSeconds)+1, samplesMax)
			until := r.Until / tickSeconds / step * step
			if x := of(until - n*step); x != nil {
				t.Past = past(x, i, until, step, int(n), !api.IsGauge(name))
			}
		}
		all[name] = t
	}
	return all
}

// total is the finest of this node's series that knows what was at a tick, or the finest
// of those that know the most.
func (s *Sampler) total(tick int64) *series {
	best := &s.totals[0]
	for i := range s.totals {
		x := &s.totals[i]
		if best.first <= tick {
			break
		}
		if x.first < best.first {
			best = x
		}
	}
	return best
}

// rate is by how much some numbers have changed in a second, lately.
func rate(x *series, tick int64, numbers ...int) (sum float64) {
	for _, i := range numbers {
		if p := past(x, i, tick, 1, 2, false); len(p) == 2 {
			sum += float64(p[0]-p[1]) / tickSeconds
		}
	}
	return sum
}

// past is what one number was at n moments, or with steps, by how much it rose between them.
func past(x *series, number int, until, step int64, n int, steps bool) []int64 {
	var all []int64
	x.at(until, step, n, func(row []int64) { all = append(all, row[number]) })
	if !steps || len(all) == 0 {
		return all
	}
	for i := range len(all) - 1 {
		all[i] -= all[i+1]
	}
	return all[:len(all)-1]
}
