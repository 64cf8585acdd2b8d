package disk

import (
	"time"

	"warren/broker/outbox/blocking"
)

// Effort says how many writes a byte of freed space is worth.
type Effort uint8

// The efforts, in ascending order.
const (
	NoEffort Effort = iota
	Thrifty         // it writes at most one byte for each that it frees
	Thorough        // it frees all that it can
)

const (
	// The node frees space while the headroom is below the smaller of marginMax and 1/marginDivisor of the disk.
	marginMax, marginDivisor = 2 << 30, 5
	// It tries again after these intervals, or as soon as Account.Freeing is considerable.
	thriftyInterval, thoroughInterval = time.Second, 5 * time.Second
	// A high limit leaves no headroom to measure that by, so during an alarm it must also exceed alarmFreeingMin.
	alarmFreeingMin = 4 << 20
	// 1/considerableDivisor of the headroom at which a shortage begins is considerable.
	considerableDivisor = 4
	// Each erasure costs a snapshot, so it takes 1/erasureDivisor of Account.KeptMax beyond the need.
	erasureDivisor = 8
)

// Plan lists what a node must do about its disk, from the mildest action to the hardest.
type Plan struct {
	// Free removes what no message needs.
	Free Effort
	// GiveWay, if set, erases kept messages.
	GiveWay *Erasure
	// Block makes the publishers of the largest queues wait.
	Block blocking.DiskReport
	// Alarm makes all publishers wait. Package alarm raises it by the same measure, because a Keeper may wait for a replica.
	Alarm bool

	isShort bool
	judge   judge // while the disk is nearly short
}

// Erasure says which kept messages give way.
type Erasure struct {
	BytesMax int64 // that may stay
	// SparesEarlier is set if only those go that were removed during the present alarm.
	SparesEarlier bool
}

// Decide returns what an account calls for. last is its previous result, or the zero value. It changes neither.
func Decide(a *Account, last *Plan) *Plan {
	p := &Plan{Alarm: a.IsLow()}
	p.block(a, last)
	p.giveWay(a)
	p.free(a)
	return p
}

func (a *Account) considerable() int64 { return shortageBegins.of(a.capacity()) / considerableDivisor }

// isShort reports whether a shortage begins or goes on.
func (a *Account) isShort(last *Plan) bool {
	if last.isShort {
		return a.Headroom() < shortageEnds.of(a.capacity())
	}
	return a.Headroom() < shortageBegins.of(a.capacity())
}

func (p *Plan) block(a *Account, last *Plan) {
	if p.Alarm { // operators also raise it on purpose, so it says nothing about any queue
		p.isShort, p.judge = last.isShort, last.judge
		p.Block = blocking.DiskReport{NearlyShort: true, IsCritical: true, Largest: last.Block.Largest}
		return
	}

	headroom, yielding, ample := a.Headroom(), a.Freeing+a.erasable(), nearlyShort.of(a.capacity())
	if headroom >= ample {
		return
	}

	// The log can end a shortage for a moment. If the next began afresh, a growing queue would get a further part.
	p.judge, p.Block.NearlyShort = last.judge, true
	p.isShort = a.isShort(last)

	// Copies wait for this before any publisher does, so that a move leaves them the room before a shortage.
	p.Block.IsFreeing = yielding > a.considerable() || p.isShort && a.LastEffort != Thorough
	if !p.isShort {
		return
	}

	p.Block.IsCritical = headroom < critical.of(a.capacity())
	p.Block.Largest = last.Block.Largest
	if a.Queues == nil {
		return
	}

	// The publishes that have waited for a queue arrive at once, and must not precede the space of its removed messages.
	rules := judgeRules{gainMax: a.gainMax(), sparesLargest: headroom+yielding >= ample, releases: !p.Block.IsFreeing}
	p.judge = last.judge.next(a, rules)
	p.Block.Largest = p.judge.blocked(a)
}

// gainMax returns what the queues that are not blocked may gain during a shortage. It falls faster than the headroom, so
// that a fast publisher is stopped while there is still room for the messages on their way.
func (a *Account) gainMax() int64 {
	headroom, reserve := float64(a.Headroom()), float64(max(1, shortageBegins.of(a.capacity())))

	// The log lowers the headroom for moments. The few messages that a busy queue holds then must not count as growth.
	return int64(max(headroom*min(1, headroom/reserve), reserve/8))
}

func (p *Plan) giveWay(a *Account) {
	couldEndWait := len(p.Block.Largest) > 0
	if p.Alarm {
		couldEndWait = a.Headroom() < 0 && a.Headroom()+a.Kept > 0
	}

	keptMax := a.KeptMax()
	switch {
	case couldEndWait:
		keptMax = 0
	case p.isShort, p.Alarm: // it is too late to find out what can be freed
		keptMax = a.keptMaxAfter(0)
	}

	switch {
	case a.Kept > keptMax:
		p.GiveWay = &Erasure{BytesMax: keptMax - keptMax/erasureDivisor}
	case a.Kept > 0 && p.Alarm: // a removal is the remedy for an alarm, or a part of that, so it must free its space
		p.GiveWay = &Erasure{SparesEarlier: true}
	}
}

func (p *Plan) free(a *Account) {
	margin := max(nearlyShort.of(a.capacity()), min(marginMax, a.Size/marginDivisor))

	effort, interval, freeingMin := Thrifty, thriftyInterval, a.considerable()
	switch {
	case p.Alarm:
		effort, freeingMin = Thorough, max(freeingMin, alarmFreeingMin)
	case p.isShort, a.Kept > a.keptMaxAfter(0), a.Reserved > 0 && a.Headroom()-a.Reserved < margin:
		effort, interval = Thorough, thoroughInterval
	case a.Headroom() >= margin && a.FreeInodes >= 2*a.InodeLimit:
		return
	}

	if a.Freeing > freeingMin || a.SinceFreed >= interval || effort > a.LastEffort {
		p.Free = effort
	}
}
