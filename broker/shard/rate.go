package shard

import (
	"math"
	"time"

	"warren/broker/peer"
)

// A queue with max-delivery-rate has a token bucket. Each delivery to a consumer or a basic.get takes a
// token, also a redelivery. The bucket holds one token and those of rateBurst, so any period of T seconds has
// at most rate*(T+0.1)+1 deliveries.
//
// The bucket is not replicated. It is empty when a term begins and when a queue arrives from another group.
// The previous leader has stopped by then, so the bound also holds for a period that spans both leaders.

const (
	// rateBurst is the period whose unused tokens are kept. It makes up for late timers.
	rateBurst = 100 * time.Millisecond
	// rateWaitMin is the shortest wait for tokens, so that a high rate delivers in batches.
	rateWaitMin = 10 * time.Millisecond
	// getWaitMax bounds how long a basic.get waits for its token. It is below every client's deadline.
	getWaitMax = 10 * time.Second
)

// rates limits the deliveries per second of the leader's queues.
type rates struct{ featureBase }

func (rs *rates) stop() { rs.l.eachQueue(rs.forget) }

func (*rates) forget(q *leaderQueue) {
	if q.bucket != nil && q.bucket.timer != nil {
		q.bucket.timer.Stop()
	}
	q.bucket = nil
}

// tokenBucket is the state of one queue's rate limit.
type tokenBucket struct {
	perSecond float64
	tokens    float64
	filledAt  time.Time
	timer     *time.Timer
	timerSet  bool
	// getWasLast is set if a basic.get took the last token. Consumers then go first, so neither starves the other.
	getWasLast bool
}

func (b *tokenBucket) fill(now time.Time) {
	b.tokens = min(b.tokens+now.Sub(b.filledAt).Seconds()*b.perSecond, 1+rateBurst.Seconds()*b.perSecond)
	b.filledAt = now
}

// applyRules creates, changes or removes the bucket of a queue, according to its rules.
func (rs *rates) applyRules(q *leaderQueue) {
	rate := float64(q.rules.DeliveryRate)
	switch {
	case rate == 0:
		rs.forget(q)
	case q.bucket != nil && q.bucket.perSecond != rate:
		q.bucket.fill(time.Now())
		q.bucket.perSecond, q.bucket.timerSet = rate, false
	case q.bucket == nil && q.rec.Arrived != 0:
		q.bucket = &tokenBucket{perSecond: rate, filledAt: time.Now()}
	case q.bucket == nil:
		q.bucket = &tokenBucket{perSecond: rate, filledAt: rs.l.termStart}
	}
}

// refill adds the tokens for the time that has passed.
func (q *leaderQueue) refill() {
	if q.bucket != nil {
		q.bucket.fill(time.Now())
	}
}

// allowance returns how many deliveries the queue may start, as of the last refill.
func (q *leaderQueue) allowance() int {
	switch {
	case q.isPaused():
		return 0
	case q.bucket == nil:
		return math.MaxInt
	}
	return int(q.bucket.tokens)
}

// takeToken counts a delivery against the rate limit.
func (q *leaderQueue) takeToken(byGet bool) {
	if b := q.bucket; b != nil {
		b.tokens, b.getWasLast = b.tokens-1, byGet
	}
}

// shedGets answers "empty" to the gets whose turn is more than getWaitMax away, given that consumers may take half
// of the tokens. Otherwise they would time out, and then use up the tokens of the later ones.
func (rs *rates) shedGets(q *leaderQueue) {
	gets, limit := rs.l.requests.list(q.id, getRequest), q.bucket.perSecond*getWaitMax.Seconds()/2
	if q.bucket.tokens >= 1 || float64(len(gets)) <= limit {
		return
	}
	rs.l.requests.set(q.id, getRequest, gets[:int(limit)])
	for _, g := range gets[int(limit):] {
		q.stats.GetEmpty++
		g.OKJoined([]byte{peer.GotNothing}, nil)
	}
}

// awaitToken dispatches a queue again when it has a token, if a message is ready for a waiting client.
func (rs *rates) awaitToken(q *leaderQueue) {
	b := q.bucket
	hasClient := q.dispatcher.CanDeliver() || q.dispatcher.HasProbation() || len(rs.l.requests.list(q.id, getRequest)) > 0
	if b.tokens >= 1 || b.timerSet || !hasClient || q.isPaused() || rs.l.queueCounts(q.id).Ready == 0 {
		return
	}
	wait := max(rateWaitMin, time.Duration(math.Ceil((1-b.tokens)/b.perSecond*float64(time.Second))))
	if b.timerSet = true; b.timer != nil {
		b.timer.Reset(wait)
		return
	}
	b.timer = rs.l.after(wait, func() {
		if b.timerSet = false; q.bucket == b {
			rs.l.markDirty(q)
		}
	})
}
