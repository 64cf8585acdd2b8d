package route

import (
	"errors"
	"math/rand/v2"
	"slices"

	"warren/broker/topology/arguments"
	"warren/broker/topology/exchange"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
)

// Target is a set of a message's destination queues that share a group and a TTL.
type Target struct {
	Group  mq.GroupID
	ttlMs  int64 // x-message-ttl of the queues; negative means none
	KeepMs int64 // how long an internal queue retains the message; keepNone for client queues
	Flags  uint8 // added to the message's flags: queue.Refusable if a queue may be full
	// Fanout is set if the target is the fan-out queue of a node's transient MQTT sessions.
	Fanout Interest
	Queues []mq.QueueID
	// Windows are the deduplication windows of the queues and of the exchanges on the path. Usually there are
	// none.
	Windows []queue.Window
	// scheduling says how the queues find out whether a message is for later.
	scheduling scheduling
}

// Router finds the queues that messages reach. It is safe for concurrent use.
type Router struct {
	nowMs        func() int64
	locality     func(*meta.Queue) exchange.Locality // a queue's last known location
	exchanges    routerCache
	filterTables FilterTables // may be nil
}

// New returns a Router with an empty cache.
func New(nowMs func() int64, locality func(*meta.Queue) exchange.Locality) *Router {
	return &Router{nowMs: nowMs, locality: locality}
}

// Route finds the queues that a message with the given keys reaches from x. byKey reports that the result
// depends only on the View, the exchange and the keys.
func (r *Router) Route(v *meta.View, x *meta.Exchange, c mq.Content, keys [][]byte) (result Result, byKey bool, err error) {
	return r.RouteSeeded(v, x, c, keys, [16]byte{})
}

// RouteSeeded is like Route, but random exchanges make the same choices for the same non-zero seed. It is
// used for a message that may be published again.
func (r *Router) RouteSeeded(v *meta.View, x *meta.Exchange, c mq.Content, keys [][]byte, seed [16]byte) (result Result, byKey bool, err error) {
	w := r.newWalk(v, x.VHost, c, keys)
	if seed != [16]byte{} {
		w.seed(seed)
	}
	w.isEvent = x.Name == meta.EventExchange // it is internal, so no client publishes to it
	if err := w.run(x); err != nil {
		return result, false, err
	}
	return Result{w.targets, w.trail}, w.byKey, nil
}

// Through finds the queues that a message reaches through one binding.
func (r *Router) Through(v *meta.View, b *meta.Binding, c mq.Content) ([]Target, error) {
	w := r.newWalk(v, b.VHost, c, [][]byte{c.RoutingKey()})
	err := errors.Join(w.followBinding(b), w.visitFiltered())
	return w.targets, err
}

// walk is the state of routing one message. It follows exchange-to-exchange bindings, visiting each exchange
// once, and falls back to an exchange's alternate if nothing matches. It implements exchange.Message.
type walk struct {
	router    *Router
	view      *meta.View
	vhost     string
	keys      [][]byte // the routing key, then CC and BCC keys
	content   mq.Content
	skipQueue func(queue string) bool // excludes bound queues; may be nil
	skipped   string                  // the last queue that it has excluded
	byKey     bool                    // the result depends only on exchange and keys, and may be cached
	isEvent   bool                    // the broker published the message to the event exchange

	windows   []queue.Window  // of the exchanges on the current path
	filters   []pendingFilter // see visitFiltered
	handover  *Handover       // nil for a client's message
	deaths    format.Deaths   // a dead letter's x-death header
	seeded    bool            // every attempt must make the same choices; see seed
	rng       rand.PCG
	trail     Trail
	seenQueue map[mq.QueueID]bool
	targets   []Target
	byClass   map[targetClass][]int // indexes into targets, beyond the first targetsScanned
	onStep    func(Step)            // set only by Path
}

func (r *Router) newWalk(v *meta.View, vhost string, c mq.Content, keys [][]byte) *walk {
	return &walk{
		router: r, view: v, vhost: vhost, keys: keys, content: c, byKey: true,
		seenQueue: map[mq.QueueID]bool{},
	}
}

// run routes the message from the exchange to which it was published.
func (w *walk) run(x *meta.Exchange) error {
	if err := w.visit(x); err != nil {
		return err
	}
	return w.visitFiltered()
}

// pendingFilter is a deduplication exchange whose bindings are not followed yet, with the windows of its
// path.
type pendingFilter struct {
	exchange *meta.Exchange
	windows  []queue.Window
}

// visitFiltered continues routing from the deduplication exchanges. The first path to a queue wins, so
// visiting them last selects a path with the fewest filters.
func (w *walk) visitFiltered() error {
	for i := 0; i < len(w.filters); i++ {
		w.windows = w.filters[i].windows
		if err := w.followBindings(w.filters[i].exchange); err != nil {
			return err
		}
	}
	return nil
}

func (w *walk) visit(x *meta.Exchange) error {
	if !w.trail.enter(x) {
		w.traceStep(x, AlreadyVisited, "")
		return nil
	}
	if x.Name == meta.EventExchange && !w.isEvent { // only the broker may publish events; a binding, alternate exchange or dead letter could forge one
		w.leaveExchange(x, NoMatch, "")
		return nil
	}
	if x.Name == "" {
		for _, key := range w.keys {
			if q := w.view.Queue(w.vhost, string(key)); q != nil {
				w.trail.named = q
				w.traceStep(x, ByName, q.Name)
				w.addQueue(q)
			} else {
				w.traceStep(x, NoDestination, "")
			}
		}
		return nil
	}
	outerWindows := w.windows
	if w.applyInternalQueue(x) {
		w.leaveExchange(x, HeldForDelay, "")
		return nil
	}
	if len(w.windows) == len(outerWindows) {
		return w.followBindings(x)
	}
	w.filters, w.windows = append(w.filters, pendingFilter{x, w.windows}), outerWindows
	return nil
}

func (w *walk) followBindings(x *meta.Exchange) error {
	r, err := w.router.exchanges.get(x)
	if err != nil {
		return err
	}
	w.byKey = w.byKey && r.byKey
	matched := false
	onMatch := func(b *meta.Binding) {
		matched = true
		if w.onStep != nil {
			w.onStep(Step{From: x, Why: ByBinding, Binding: b, To: b.Destination, ToExchange: b.ToExchange})
		}
		if e := w.followBinding(b); e != nil {
			err = e
		}
	}
	r.matchKeys(w, onMatch)
	if subscribed := w.matchMQTT(x, &r.exact, onMatch); err == nil && !matched && !subscribed {
		err = w.followAlternate(x)
	}
	return err
}

func (w *walk) followBinding(b *meta.Binding) error {
	if b.ToExchange {
		if x := w.view.Exchange(w.vhost, b.Destination); x != nil {
			return w.visit(x)
		}
		return nil
	}
	if q := w.view.Queue(w.vhost, b.Destination); q != nil {
		w.addQueue(q)
	}
	return nil
}

// followAlternate continues with the alternate exchange (RabbitMQ, "Alternate Exchanges"). A missing one is
// ignored.
func (w *walk) followAlternate(x *meta.Exchange) error {
	name, ok := x.EffectiveArgs().String("alternate-exchange")
	if !ok {
		w.leaveExchange(x, NoMatch, "")
		return nil
	}
	if ae := w.view.Exchange(w.vhost, name); ae != nil {
		w.leaveExchange(x, ByAlternate, name)
		return w.visit(ae)
	}
	w.leaveExchange(x, NoAlternate, name)
	return nil
}

// leaveExchange records that the message follows no binding of x.
func (w *walk) leaveExchange(x *meta.Exchange, why Why, to string) {
	w.trail.leave(x, why)
	w.traceStep(x, why, to)
}

func (w *walk) addQueue(q *meta.Queue) {
	if w.seenQueue[q.ID] {
		return
	}
	if w.skipQueue != nil && w.skipQueue(q.Name) {
		w.skipped = q.Name
		return
	}

	w.seenQueue[q.ID] = true
	ttlMs, refuses, dedups := arguments.OnArrival(q)
	flags, windows := uint8(0), w.windowsOf(q, dedups)
	if refuses {
		flags = queue.Refusable
	}
	t := w.targetFor(targetClass{q.Group, ttlMs, w.schedulingOf(q)}, windows)
	t.Queues = append(t.Queues, q.ID)
	t.Flags |= flags
}

// targetClass is what the queues of a Target have in common, apart from their windows.
type targetClass struct {
	group      mq.GroupID
	ttlMs      int64
	scheduling scheduling
}

// targetsScanned is how many targets are searched without an index.
const targetsScanned = 32

// targetFor returns the target for a client's queue, and adds it if necessary.
func (w *walk) targetFor(class targetClass, windows []queue.Window) *Target {
	matches := func(t Target) bool {
		return class == targetClass{t.Group, t.ttlMs, t.scheduling} && t.KeepMs == keepNone && t.Fanout == NotSubscribed && slices.Equal(t.Windows, windows)
	}
	if at := slices.IndexFunc(w.targets[:min(len(w.targets), targetsScanned)], matches); at >= 0 {
		return &w.targets[at]
	}
	for _, at := range w.byClass[class] {
		if matches(w.targets[at]) {
			return &w.targets[at]
		}
	}
	at := len(w.targets)
	if at >= targetsScanned {
		if w.byClass == nil {
			w.byClass = map[targetClass][]int{}
		}
		w.byClass[class] = append(w.byClass[class], at)
	}
	w.targets = append(w.targets, Target{Group: class.group, ttlMs: class.ttlMs, Windows: windows, scheduling: class.scheduling})
	return &w.targets[at]
}
