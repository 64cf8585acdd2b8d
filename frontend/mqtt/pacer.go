package mqtt

import "runtime"

// pacerWidth is the number of goroutines that a pacer lets proceed in one round of the scheduler.
const pacerWidth = 256

// pacer spreads work that thousands of connections want to do at the same moment, such as closing when a load
// balancer restarts. Go runs goroutines in turn, so Raft would otherwise wait behind all of them, and its leaders
// would lose their terms. It is safe for concurrent use.
type pacer chan struct{}

func newPacer() pacer { return make(pacer, pacerWidth) }

// wait returns when the goroutines that are ready to run have had a turn. That takes no time on an idle node. The
// caller holds nothing afterwards, so it may block without delaying others.
func (p pacer) wait() {
	p <- struct{}{}
	runtime.Gosched()
	<-p
}
