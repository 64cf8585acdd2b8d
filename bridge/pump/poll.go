package pump

import (
	"context"
	"time"
)

// The bounds of the wait after a get has found the queue empty.
const (
	getDelayMin = 10 * time.Millisecond
	getDelayMax = 500 * time.Millisecond
)

// get fetches one message, if the pump has credit for it. See Config.Poll.
func (p *pump) get() {
	s := &p.source
	if s.requesting || !s.wanted || s.getTimer != nil || len(p.unacked) >= int(p.Prefetch) {
		return
	}
	var found bool
	p.start(&s.requesting, func(ctx context.Context) (err error) {
		found, err = s.ch.Get(ctx, p.Queue)
		return sourceError(err)
	}, func() {
		if s.established = true; found {
			s.getDelay = 0
			return
		}
		s.getDelay = min(max(2*s.getDelay, getDelayMin), getDelayMax)
		s.getTimer = time.After(s.getDelay)
	})
}
