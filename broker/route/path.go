package route

import (
	"warren/fsm/meta"
	"warren/mq"
)

// Step is one way that a message takes from an exchange, or why it takes none.
type Step struct {
	From    *meta.Exchange
	Why     Why
	Binding *meta.Binding // of ByBinding
	// To is the queue or the exchange that it comes to; "" if there is none.
	To         string
	ToExchange bool
}

// Why says what a Step is.
type Why string

// What makes a message go on, or end.
const (
	ByBinding     Why = "binding"
	ByName        Why = "name"                     // from the default exchange
	ByAlternate   Why = "alternate-exchange"       // nothing else matched
	NoMatch       Why = "no-match"                 // no binding does, and there is no alternate exchange
	NoAlternate   Why = "no-such-alternate"        // its alternate exchange does not exist
	BeenThere     Why = "been-there"               // the message has been at this exchange
	StaysDelayed  Why = "delayed"                  // it is routed when its delay is over
	NoDestination Why = "destination-is-not-there" // of a binding or a name
)

// maxPathSteps is how many steps are told.
const maxPathSteps = 1000

// Path follows a message from an exchange of a View, as Route does, and tells each step.
// more says that there are others.
func (r *Router) Path(v *meta.View, x *meta.Exchange, c mq.Content, keys [][]byte) (steps []Step, more bool, err error) {
	w := r.walk(v, x.VHost, c, keys)
	w.isEvent = x.Name == meta.EventExchange
	w.onStep = func(s Step) {
		if len(steps) == maxPathSteps {
			more = true
			return
		}
		steps = append(steps, s)
	}
	err = w.run(x)
	return steps, more, err
}

// traceStep tells of a step to whoever asked for the path.
func (w *walk) traceStep(x *meta.Exchange, why Why, to string) {
	if w.onStep != nil {
		w.onStep(Step{From: x, Why: why, To: to, ToExchange: why == ByAlternate})
	}
}
