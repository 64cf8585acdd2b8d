package admission

import "runtime"

// roundWidth is the number of goroutines that Rounds lets proceed in one round of the scheduler.
const roundWidth = 64

// Rounds spreads work that thousands of connections want to do at the same moment, such as closing when a load
// balancer restarts. Go runs goroutines in turn, so Raft would otherwise wait behind all of them, and its leaders
// would lose their terms. It is safe for concurrent use.
type Rounds chan struct{}

// NewRounds returns Rounds for one kind of work.
func NewRounds() Rounds { return make(Rounds, roundWidth) }

// Wait returns when the goroutines that are ready to run have had a turn. That takes no time on an idle node. The
// caller holds nothing afterwards, so it may block without delaying others.
func (r Rounds) Wait() {
	r <- struct{}{}
	runtime.Gosched()
	<-r
}
