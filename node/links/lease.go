package links

import (
	"context"
	"errors"
	"time"
)

const (
	// leaseDuration is how long links run after the node last knew its metadata to be current.
	// Together with stopGrace it is less than the 10 s of silence after which the metadata
	// leader ends an incarnation, and so assigns its links to other nodes.
	leaseDuration = 5 * time.Second
	renewInterval = time.Second
)

var errNoLeader = errors.New("this node has no contact with the metadata leader")

// lease is a context that ends unless it is renewed. It ends by its own timer, also while the
// supervisor waits for a response. The zero value has expired.
type lease struct {
	ctx     context.Context
	timer   *time.Timer
	renewed time.Time
}

// renew extends the lease from asked, the time before the metadata were confirmed.
// After an expiry it begins a new context.
func (l *lease) renew(parent context.Context, requestedAt time.Time) {
	left := leaseDuration - time.Since(requestedAt)
	l.renewed = requestedAt
	if l.timer != nil && l.timer.Stop() {
		l.timer.Reset(left)
		return
	}
	ctx, expire := context.WithCancelCause(parent)
	l.ctx, l.timer = ctx, time.AfterFunc(left, func() { expire(errNoLeader) })
}

func (l *lease) needsRenewal() bool { return time.Since(l.renewed) >= renewInterval }
