package route

import (
	"warren/fsm/meta"
	"warren/mq"
)

// Step is one hop of a message from an exchange, or the reason there is none.
type Step struct {
	From    *meta.Exchange
	Why     Why
	Binding *meta.Binding // set for ByBinding
	// To is the destination queue or exchange, or "" if there is none.
	To         string
	ToExchange bool
}

// Why is the reason for a Step.
type Why string

// The reasons why routing continues or ends.
const (
	ByBinding      Why = "binding"
	ByName         Why = "name"                     // from the default exchange
	ToMQTTClients  Why = "mqtt-clients"             // transient MQTT sessions subscribe to the topic
	ByAlternate    Why = "alternate-exchange"       // nothing else matched
	NoMatch        Why = "no-match"                 // no binding matches, and there is no alternate exchange
	NoAlternate    Why = "no-such-alternate"        // its alternate exchange does not exist
	AlreadyVisited Why = "been-there"               // the message has already passed this exchange
	HeldForDelay   Why = "delayed"                  // the exchange holds the message, and routes it when its delay is over
	NoDestination  Why = "destination-is-not-there" // the bound or named destination does not exist
)

const maxPathSteps = 1000

// Path routes a message like Route, and returns each step. more reports whether steps beyond maxPathSteps
// were omitted.
func (r *Router) Path(v *meta.View, x *meta.Exchange, c mq.Content, keys [][]byte) (steps []Step, more bool, err error) {
	w := r.newWalk(v, x.VHost, c, keys)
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

// traceStep reports a step to the caller of Path, if there is one.
func (w *walk) traceStep(x *meta.Exchange, why Why, to string) {
	if w.onStep != nil {
		w.onStep(Step{From: x, Why: why, To: to, ToExchange: why == ByAlternate})
	}
}
