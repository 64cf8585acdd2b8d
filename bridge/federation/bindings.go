package federation

import (
	"slices"
	"sync/atomic"

	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/fieldtable"
	"warren/mq/format"
)

const boundFrom = format.BoundFrom

// bindings keeps the bindings at the upstream equal to those of the local exchange.
type bindings struct {
	source, relay string      // the upstream exchange, and the relay exchange that is bound to it
	queue         string      // the link's queue at the upstream, which is bound to the relay
	hasSentinel   bool        // a sentinel exchange detects the deletion of source
	from, to      format.Site // messages flow from "from" to "to"; bindings are propagated in the opposite direction
	label         string      // the name of the local exchange in the boundFrom argument
	maxHops       int64

	localExchange *meta.Exchange // as of the last update
	sentByID      map[string]*sentBinding

	hasBindings  atomic.Bool   // sentByID is not empty
	sawMaskedBCC atomic.Bool   // a message has arrived with BCC keys, which the upstream masks by the bindings
	bindingsLost chan struct{} // closed when a message shows that the upstream has lost the link's bindings
}

// sentBinding is a binding at the upstream. Local bindings that differ only in their destinations share one.
type sentBinding struct {
	op    mq.ExchangeBind
	refs  int
	bound bool
}

// update returns the operations that bring the upstream's bindings in line with those of x. Its cost is
// proportional to the number of changed bindings. Binds precede unbinds, so a message that matches both the
// old and the new bindings is never missed.
func (bs *bindings) update(x *meta.Exchange) []mq.Op {
	if bs.localExchange != nil && bs.localExchange.SameBindings(x) {
		return nil
	}
	var changedIDs []string
	for b, added := range x.BindingsSince(bs.localExchange) {
		args, propagates := bs.upstreamArgs(b)
		if !propagates {
			continue
		}
		id := string(fieldtable.Append(fieldtable.AppendShortString(nil, b.Key), args))
		if bs.sentByID[id] == nil {
			bs.sentByID[id] = &sentBinding{op: mq.ExchangeBind{Destination: bs.relay, Source: bs.source, RoutingKey: b.Key, Args: args}}
		}
		if changedIDs = append(changedIDs, id); added {
			bs.sentByID[id].refs++
		} else {
			bs.sentByID[id].refs--
		}
	}
	bs.localExchange = x
	var binds, unbinds []mq.Op
	for _, id := range changedIDs {
		switch s := bs.sentByID[id]; {
		case s == nil:
		case s.refs == 0:
			delete(bs.sentByID, id)
			unbinds = append(unbinds, mq.ExchangeUnbind(s.op))
		case !s.bound:
			s.bound, binds = true, append(binds, s.op)
		}
	}
	bs.hasBindings.Store(len(bs.sentByID) > 0)
	return append(binds, unbinds...)
}

// upstreamArgs returns the arguments that a local binding gets at the upstream, and whether it is sent there
// at all. A binding that came from a downstream broker is propagated only as far as messages may travel: each
// link decrements its hop count, and caps it at the link's own maxHops.
func (bs *bindings) upstreamArgs(b *meta.Binding) (args mq.Table, propagates bool) {
	args, _ = meta.CutGiven(b.Args)
	value, _ := args.Get(boundFrom)
	path, _ := value.([]any)
	hops := bs.maxHops
	if len(path) > 0 {
		latest, _ := path[0].(mq.Table)
		hopsLeft, _ := latest.Int("hops")
		if hopsLeft <= 1 || bs.from.In(path) {
			return nil, false
		}
		hops = min(hops, hopsLeft-1)
	}
	entry := append(bs.to.Fields(), mq.Field{Key: "exchange", Value: bs.label}, mq.Field{Key: "hops", Value: int16(hops)})
	args = slices.DeleteFunc(slices.Clone(args), func(f mq.Field) bool { return f.Key == boundFrom })
	// With all-with-x, a message would match only if it had a boundFrom header. The upstream therefore gets
	// "all", and the local exchange checks the x- keys.
	for i := range args {
		if args[i].Key == "x-match" && args[i].Value == "all-with-x" {
			args[i].Value = "all"
		}
	}
	return append(args, mq.Field{Key: boundFrom, Value: append([]any{entry}, path...)}), true
}

// rebindOps returns the operations that create all sent bindings again.
func (bs *bindings) rebindOps() (ops []mq.Op) {
	for _, s := range bs.sentByID {
		ops = append(ops, s.op)
	}
	return ops
}
