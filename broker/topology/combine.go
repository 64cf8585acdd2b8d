package topology

import (
	"context"
	"slices"
	"sync"
)

// combineLimits configures a combinedCalls. Every call of Do on the same combinedCalls must pass the same combineLimits.
type combineLimits struct {
	Running int // the number of calls that run at once
	Weight  int // a waiting call accepts no more inputs once it has this weight
}

// combinedCalls limits concurrent calls, and merges the waiting ones that have the same key and the same context. Its zero value is ready for use.
type combinedCalls[Key comparable, In, Out any] struct {
	mu      sync.Mutex
	running int
	waiting []*mergedCall[Key, In, Out] // oldest first
}

type mergedCall[Key comparable, In, Out any] struct {
	key        Key
	ctxDone    <-chan struct{} // Done channel of the context that all its callers share
	in         []In
	weight     int
	turn, done chan struct{}
	out        []Out
	err        error
}

// Do returns the outputs for the inputs in. It either calls run itself, or adds in to the waiting call of
// another caller with the same key, whose run function then processes the inputs of both. run must return one
// output for each input, or an error for all. Cancelling ctx ends the wait for a turn.
func (c *combinedCalls[Key, In, Out]) Do(ctx context.Context, l combineLimits, key Key, in []In, weight int, run func([]In) ([]Out, error)) ([]Out, error) {
	shared, offset, isFirst := c.join(ctx, l, key, in, weight)
	if isFirst {
		if shared.err = c.awaitTurn(ctx, shared); shared.err == nil {
			shared.out, shared.err = run(shared.in)
			c.passTurn()
		}
		close(shared.done)
	}
	<-shared.done
	if shared.err != nil {
		return nil, shared.err
	}
	return shared.out[offset : offset+len(in)], nil
}

// join appends in to a waiting call, at the returned offset. If none matches, it creates a call and sets
// isFirst.
func (c *combinedCalls[Key, In, Out]) join(ctx context.Context, l combineLimits, key Key, in []In, weight int) (_ *mergedCall[Key, In, Out], offset int, isFirst bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, w := range c.waiting {
		if w.key == key && w.ctxDone == ctx.Done() && w.weight < l.Weight {
			offset, w.in, w.weight = len(w.in), append(w.in, in...), w.weight+weight
			return w, offset, false
		}
	}
	next := &mergedCall[Key, In, Out]{key: key, ctxDone: ctx.Done(), in: slices.Clip(in), weight: weight, turn: make(chan struct{}), done: make(chan struct{})}
	if c.running < l.Running {
		c.running++
		close(next.turn)
	} else {
		c.waiting = append(c.waiting, next)
	}
	return next, 0, true
}

// awaitTurn returns nil when a call has its turn, or withdraws the call when ctx ends.
func (c *combinedCalls[Key, In, Out]) awaitTurn(ctx context.Context, w *mergedCall[Key, In, Out]) error {
	select {
	case <-w.turn:
		return nil
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.Index(c.waiting, w)
	if i < 0 { // the call got its turn meanwhile, so it must run and then pass the turn on
		return nil
	}
	c.waiting = slices.Delete(c.waiting, i, i+1)
	return ctx.Err()
}

// passTurn gives the turn of a finished call to the oldest waiting one.
func (c *combinedCalls[Key, In, Out]) passTurn() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting) == 0 {
		c.running--
		return
	}
	close(c.waiting[0].turn)
	c.waiting = slices.Delete(c.waiting, 0, 1)
}
