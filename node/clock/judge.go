package clock

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Tolerance is by how much two clocks may differ and still agree. Machines with a working time service differ by far
// less, and those without one drift by about this much in a day.
const Tolerance = 2 * time.Second

// basis is what a node's time rests on.
type basis uint8

const (
	basisNone     basis = iota // nothing, before the first comparison
	basisMajority              // clocks of a majority that agree
	basisFormer                // the time on which a majority last agreed, continued by monotonic clocks
	basisDoubt                 // clocks that disagree; the time is somewhere between them
)

// verdict is the time that a node uses.
type verdict struct {
	basis basis
	time  span
	// agreed is the time on which a majority last agreed, or nil. It outlasts a verdict of doubt.
	agreed *span
}

// sample is what a node has told about its clocks.
type sample struct {
	wall      span
	agreed    *span
	isChecked bool
}

// poll is the responses to one round of requests. Only readings of the same moment may form a majority. Otherwise, two
// nodes that are wrong one after the other would outvote the third.
type poll struct {
	self    string
	voters  []string
	samples map[string]sample // including this node's
}

func (p *poll) isMajority(has func(id string) bool) bool {
	count := 0
	for _, id := range p.voters {
		if has(id) {
			count++
		}
	}
	return count > len(p.voters)/2
}

// sortedSamples returns the samples in a repeatable order.
func (p *poll) sortedSamples() (samples []sample) {
	for _, id := range slices.Sorted(maps.Keys(p.samples)) {
		samples = append(samples, p.samples[id])
	}
	return samples
}

// findMajority returns a verdict if a majority of the voters agree with one clock. Later responses cannot overturn it.
func (p *poll) findMajority() (_ verdict, found bool) {
	// The node prefers its own clock, and then the one that it has measured best.
	candidates := slices.Insert(p.sortedSamples(), 0, p.samples[p.self])
	slices.SortStableFunc(candidates, func(a, b sample) int { return cmp.Compare(a.wall.width(), b.wall.width()) })

	for _, candidate := range candidates {
		agrees := func(id string) bool {
			s, responded := p.samples[id]
			return responded && s.wall.agreesWith(candidate.wall)
		}
		if p.isMajority(agrees) {
			return verdict{basisMajority, candidate.wall, &candidate.wall}, true
		}
	}
	return verdict{}, false
}

// judge returns the verdict after the last response, unless too few nodes have responded.
func (p *poll) judge() (_ verdict, found bool) {
	if v, found := p.findMajority(); found {
		return v, true
	}

	if !p.hasEnoughResponses() {
		return verdict{}, false
	}

	var walls, agreed []span
	for _, s := range p.sortedSamples() {
		walls = append(walls, s.wall)
		if s.agreed != nil {
			agreed = append(agreed, *s.agreed)
		}
	}
	if len(agreed) == 0 {
		return verdict{basis: basisDoubt, time: enclose(walls)}, true
	}

	// A restarted node takes the agreed time from a peer. Two nodes can remember different ones, if the monotonic clock
	// of one has stood still. That one is behind.
	former := slices.MaxFunc(agreed, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	if slices.ContainsFunc(agreed, func(s span) bool { return !s.agreesWith(former) }) {
		return verdict{basisDoubt, enclose(agreed), p.samples[p.self].agreed}, true
	}
	return verdict{basisFormer, former, &former}, true
}

// hasEnoughResponses reports whether a right clock must be among the responses, provided that a majority is right. A
// peer that has made that check counts too, for a node that does not know the voters yet, or reaches few of them.
func (p *poll) hasEnoughResponses() bool {
	for id, s := range p.samples {
		if id != p.self && s.isChecked {
			return true
		}
	}
	return p.isMajority(func(id string) bool {
		_, responded := p.samples[id]
		return responded
	})
}
