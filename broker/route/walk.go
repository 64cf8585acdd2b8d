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

// Target is the part of a message's destinations that lies in one group and
// has one time to live.
type Target struct {
	Group  mq.GroupID
	ttlMs  int64 // x-message-ttl of the queues; negative means none
	KeepMs int64 // how long an exchange keeps the message in them; notKept for clients' queues
	Flags  uint8 // of the message on its way there: refusable if one of the queues may be full
	Queues []mq.QueueID
	// Windows are the memories of queues and of exchanges on the way that decide
	// whether the message enters; none for most.
	Windows []queue.Window
}

// Router finds the queues that messages reach. Any number of goroutines may use it.
type Router struct {
	nowMs     func() int64
	locality  func(*meta.Queue) exchange.Place // where a queue is, as far as this node has heard
	exchanges routerCache
}

// New returns a Router that has no exchange compiled yet.
func New(nowMs func() int64, locality func(*meta.Queue) exchange.Place) *Router {
	return &Router{nowMs: nowMs, locality: locality}
}

// Route finds the queues that a message reaches from an exchange of a View, by all of
// keys. With byKey exchange and keys alone decide, as long as the View stays.
func (r *Router) Route(v *meta.View, x *meta.Exchange, c mq.Content, keys [][]byte) (to Result, byKey bool, err error) {
	return r.RouteSeeded(v, x, c, keys, [16]byte{})
}

// RouteSeeded is Route for a message that may be published again. Random exchanges make the same
// choices for the same seed, unless it is zero.
func (r *Router) RouteSeeded(v *meta.View, x *meta.Exchange, c mq.Content, keys [][]byte, seed [16]byte) (to Result, byKey bool, err error) {
	w := r.walk(v, x.VHost, c, keys)
	if seed != [16]byte{} {
		w.seed(seed)
	}
	w.isEvent = x.Name == meta.EventExchange // it is internal, so no client publishes to it
	if err := w.run(x); err != nil {
		return to, false, err
	}
	return Result{w.targets, w.trail}, w.byKey, nil
}

// Through finds the queues that a message reaches through one binding.
func (r *Router) Through(v *meta.View, b *meta.Binding, c mq.Content) ([]Target, error) {
	w := r.walk(v, b.VHost, c, [][]byte{c.RoutingKey()})
	err := errors.Join(w.follow(b), w.visitFiltered())
	return w.targets, err
}

// walk finds the queues that a message reaches from an exchange: through
// bindings between exchanges (each exchange once, so cycles end), and where an
// exchange routes it nowhere, through its alternate exchange. To the exchanges
// it is the message (exchange.Message).
type walk struct {
	router  *Router
	view    *meta.View
	vhost   string
	keys    [][]byte // the routing key, and others that count as well
	content mq.Content
	avoid   func(queue string) bool // queues that are not reached though bound; nil for none
	byKey   bool                    // exchange and routing keys alone decide: the result may be kept
	isEvent bool                    // the broker published the message to the event exchange

	windows   []queue.Window  // of exchanges on the way to where the walk is
	filters   []pendingFilter // see visitFiltered
	handover  *Handover       // nil for a client's message
	deaths    format.Deaths   // of a dead letter: its x-death header
	rng       *rand.Rand      // nil unless every attempt must draw the same; see seed
	trail     Trail
	seenQueue map[mq.QueueID]bool
	targets   []Target
	byClass   map[targetClass][]int // places in targets, beyond the first targetsScanned
	onStep    func(Step)            // hears of each step; nil for messages
}

func (r *Router) walk(v *meta.View, vhost string, c mq.Content, keys [][]byte) *walk {
	return &walk{
		router: r, view: v, vhost: vhost, keys: keys, content: c, byKey: true,
		seenQueue: map[mq.QueueID]bool{},
	}
}

// run walks from the exchange that a message is published to.
func (w *walk) run(x *meta.Exchange) error {
	if err := w.visit(x); err != nil {
		return err
	}
	return w.visitFiltered()
}

// pendingFilter is an exchange that filters the message, with the windows of the path through it.
type pendingFilter struct {
	exchange *meta.Exchange
	windows  []queue.Window
}

// visitFiltered goes on behind the exchanges that filter the message. The first path to a queue
// counts, and so that is one with the fewest filters.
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
		w.traceStep(x, BeenThere, "")
		return nil
	}
	if x.Name == meta.EventExchange && !w.isEvent { // a binding, alternate exchange or dead letter could forge one
		w.leave(x, NoMatch, "")
		return nil
	}
	if x.Name == "" {
		for _, key := range w.keys {
			if q := w.view.Queue(w.vhost, string(key)); q != nil {
				w.traceStep(x, ByName, q.Name)
				w.addQueue(q)
			} else {
				w.traceStep(x, NoDestination, "")
			}
		}
		return nil
	}
	before := w.windows
	if w.applyInternalQueue(x) {
		w.leave(x, StaysDelayed, "")
		return nil
	}
	if len(w.windows) == len(before) {
		return w.followBindings(x)
	}
	w.filters, w.windows = append(w.filters, pendingFilter{x, w.windows}), before
	return nil
}

// followBindings follows the bindings of an exchange that match.
func (w *walk) followBindings(x *meta.Exchange) error {
	r, err := w.router.exchanges.get(x)
	if err != nil {
		return err
	}
	w.byKey = w.byKey && r.byKey
	hit := false
	r.matchKeys(w, func(b *meta.Binding) {
		hit = true
		if w.onStep != nil {
			w.onStep(Step{From: x, Why: ByBinding, Binding: b, To: b.Destination, ToExchange: b.ToExchange})
		}
		if e := w.follow(b); e != nil {
			err = e
		}
	})
	if err == nil && !hit {
		err = w.followAlternate(x)
	}
	return err
}

func (w *walk) follow(b *meta.Binding) error {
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

// followAlternate goes on with the alternate exchange (RabbitMQ, "Alternate
// Exchanges"); one that does not exist is as good as none.
func (w *walk) followAlternate(x *meta.Exchange) error {
	name, ok := x.Effective().String("alternate-exchange")
	if !ok {
		w.leave(x, NoMatch, "")
		return nil
	}
	if ae := w.view.Exchange(w.vhost, name); ae != nil {
		w.leave(x, ByAlternate, name)
		return w.visit(ae)
	}
	w.leave(x, NoAlternate, name)
	return nil
}

// leave is the step of a message that follows no binding of x.
func (w *walk) leave(x *meta.Exchange, why Why, to string) {
	w.trail.leave(x, why)
	w.traceStep(x, why, to)
}

func (w *walk) addQueue(q *meta.Queue) {
	if w.seenQueue[q.ID] || w.avoid != nil && w.avoid(q.Name) {
		return
	}
	w.seenQueue[q.ID] = true
	ttlMs, refuses, filters := arguments.OnArrival(q)
	flags, windows := uint8(0), w.windowsOf(q, filters)
	if refuses {
		flags = queue.Refusable
	}
	t := w.targetFor(targetClass{q.Group, ttlMs}, windows)
	t.Queues = append(t.Queues, q.ID)
	t.Flags |= flags
}

// targetClass is what the queues of a Target have in common, apart from their windows.
type targetClass struct {
	group mq.GroupID
	ttlMs int64
}

// targetsScanned is how many targets are searched without an index.
const targetsScanned = 32

// targetFor returns the target for a client's queue, and adds it if necessary.
func (w *walk) targetFor(class targetClass, windows []queue.Window) *Target {
	fits := func(t Target) bool {
		return class == targetClass{t.Group, t.ttlMs} && t.KeepMs == notKept && slices.Equal(t.Windows, windows)
	}
	if at := slices.IndexFunc(w.targets[:min(len(w.targets), targetsScanned)], fits); at >= 0 {
		return &w.targets[at]
	}
	for _, at := range w.byClass[class] {
		if fits(w.targets[at]) {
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
	w.targets = append(w.targets, Target{Group: class.group, ttlMs: class.ttlMs, Windows: windows})
	return &w.targets[at]
}
