package route

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"warren/broker/topology/exchange"
	"warren/fsm/meta"
	"warren/internal/costtest"
	"warren/internal/longtest"
	"warren/mq"
)

type fixture struct {
	t      rapid.TB
	router *Router
	state  *meta.State
	index  uint64
}

func testRouter() *Router { return New(func() int64 { return 0 }, nil) }

func newFixture(t rapid.TB) *fixture {
	r := &fixture{t: t, router: testRouter(), state: meta.New()}
	r.apply(meta.ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{{"n"}}, DefaultUser: "guest", DefaultVHost: "/"})
	return r
}

func (r *fixture) apply(ops ...meta.Op) {
	r.t.Helper()
	for i, result := range r.tryApply(ops...) {
		if err := result.Error(); err != nil {
			r.t.Fatalf("%+v: %v", ops[i], err)
		}
	}
}

// tryApply commits operations that may be refused, and returns their results.
func (r *fixture) tryApply(ops ...meta.Op) []meta.Result {
	r.t.Helper()
	r.index++
	results, _, err := r.state.Apply(r.index, 1, meta.AppendEntry(nil, 1, 0, ops...))
	if err != nil {
		r.t.Fatal(err)
	}
	return results
}

// route routes a message from exchange e, which must exist.
func (r *fixture) route(v *meta.View, key []byte) []Target {
	result, _, err := r.router.Route(v, v.Exchange("/", "e"), mq.NewContent("e", string(key), []byte{0, 0}, 0), [][]byte{key})
	if err != nil {
		r.t.Error(err)
	}
	return result.Targets
}

// queuesByKey returns the queues reached by each of a fixed set of keys.
func (r *fixture) queuesByKey(v *meta.View) map[string][]mq.QueueID {
	out := map[string][]mq.QueueID{}
	if v.Exchange("/", "e") == nil {
		return out
	}
	for i := range 12 {
		key := fmt.Sprintf("device.%d.state", i)
		for _, t := range r.route(v, []byte(key)) {
			out[key] = append(out[key], t.Queues...)
		}
		slices.Sort(out[key])
	}
	return out
}

// nthBinding returns the binding of exchange e to its i-th queue.
func nthBinding(kind string, i int) meta.Binding {
	b := meta.Binding{VHost: "/", Source: "e", Destination: fmt.Sprint("q", i), Key: fmt.Sprintf("device.%d.state", i)}
	switch kind {
	case "topic":
		b.Key = fmt.Sprintf("device.%d.#", i)
	case "headers":
		b.Args = mq.Table{{Key: "device", Value: int32(i)}}
	case "x-consistent-hash":
		b.Key = "1"
	}
	return b
}

// bindMany declares exchange e with n bindings, and one unbound queue.
func (r *fixture) bindMany(kind string, n int) {
	r.t.Helper()
	r.apply(meta.ExchangeDeclare{VHost: "/", Name: "e", Type: kind})
	for i := range n + 1 {
		b := nthBinding(kind, i)
		r.apply(meta.QueueDeclare{VHost: "/", Name: b.Destination, Durable: true, Group: 1})
		if i < n {
			r.apply(meta.Bind{Binding: b})
		}
	}
}

// keyedTypes route by the key alone.
var keyedTypes = []string{"direct", "fanout", "topic", "x-consistent-hash", "x-modulus-hash"}

var exchangeTypes = append([]string{"headers", "x-random"}, keyedTypes...)

func drawChange(t *rapid.T) meta.Op {
	kind := rapid.SampledFrom(keyedTypes).Draw(t, "type")
	b := nthBinding(kind, rapid.IntRange(0, 11).Draw(t, "binding"))
	switch rapid.IntRange(0, 9).Draw(t, "change") {
	case 0:
		return meta.ExchangeDelete{VHost: "/", Name: "e"}
	case 1, 2:
		return meta.ExchangeDeclare{VHost: "/", Name: "e", Type: kind}
	case 3:
		return meta.QueueDelete{VHost: "/", Name: b.Destination}
	case 4:
		return meta.QueueDeclare{VHost: "/", Name: b.Destination, Durable: true, Group: 1}
	case 5, 6:
		return meta.Unbind{Binding: b}
	}
	return meta.Bind{Binding: b}
}

func TestIncrementalRouterEqualsRebuiltRouter(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := newFixture(t)
		r.bindMany(rapid.SampledFrom(keyedTypes).Draw(t, "first type"), 12)
		views := []*meta.View{r.state.View()}
		for range rapid.IntRange(1, 20).Draw(t, "entries") {
			var ops []meta.Op
			for range rapid.IntRange(1, 8).Draw(t, "changes") {
				ops = append(ops, drawChange(t))
			}
			r.tryApply(ops...)
			if rapid.IntRange(0, 9).Draw(t, "restart") == 0 {
				if err := r.state.Restore(r.state.AppendTo(nil)); err != nil {
					t.Fatal(err)
				}
			}
			views = append(views, r.state.View())
			// Some publishes still use an earlier View.
			for _, v := range []*meta.View{views[len(views)-1], rapid.SampledFrom(views).Draw(t, "view")} {
				rebuilt := &fixture{t: t, router: testRouter()}
				if got, want := r.queuesByKey(v), rebuilt.queuesByKey(v); !maps.EqualFunc(got, want, slices.Equal[[]mq.QueueID]) {
					t.Fatalf("got  %v\nwant %v", got, want)
				}
			}
		}
	})
}

type countedMatcher struct {
	exchange.Matcher[*meta.Binding]
	changes *int
}

func (c countedMatcher) Change(changes iter.Seq2[exchange.Binding[*meta.Binding], bool]) exchange.Matcher[*meta.Binding] {
	return countedMatcher{c.Matcher.Change(func(yield func(exchange.Binding[*meta.Binding], bool) bool) {
		for b, bound := range changes {
			*c.changes++
			if !yield(b, bound) {
				return
			}
		}
	}), c.changes}
}

func TestRouterAppliesOnlyChangedBindings(t *testing.T) {
	const bindings = 1000
	for _, kind := range exchangeTypes {
		r, changes := newFixture(t), 0
		r.bindMany(kind, bindings)
		key := []byte("device.7.state")
		r.route(r.state.View(), key)
		first, err := r.router.exchanges.get(r.state.View().Exchange("/", "e"))
		if err != nil {
			t.Fatal(err)
		}
		first.matcher = countedMatcher{first.matcher, &changes}
		checkChanges := func(after string, want int) {
			t.Helper()
			r.route(r.state.View(), key)
			if changes != want {
				t.Errorf("%s: %d changes applied after %s, want %d", kind, changes, after, want)
			}
			changes = 0
		}
		r.apply(meta.Bind{Binding: nthBinding(kind, bindings)})
		checkChanges("a bind", 1)
		r.apply(meta.Unbind{Binding: nthBinding(kind, 5)})
		checkChanges("an unbind", 1)
		r.apply(meta.QueueDelete{VHost: "/", Name: nthBinding(kind, 6).Destination})
		checkChanges("a queue deletion", 1)
		r.apply(meta.ExchangeDeclare{VHost: "/", Name: "other", Type: kind})
		checkChanges("a change elsewhere", 0)
		var unbinds []meta.Op
		for i := range 20 {
			unbinds = append(unbinds, meta.Unbind{Binding: nthBinding(kind, 10+i)})
		}
		r.apply(unbinds...)
		r.apply(meta.Bind{Binding: nthBinding(kind, 10)})
		checkChanges("many unbinds and a bind", 19)
	}
}

// Each publisher must route by the bindings of its own View, while the exchange changes concurrently and
// other publishers use newer Views.
func TestRouteUsesCallersView(t *testing.T) {
	r := newFixture(t)
	r.bindMany("fanout", 100)
	var view atomic.Pointer[meta.View]
	view.Store(r.state.View())
	var publishers sync.WaitGroup
	for range 4 {
		publishers.Go(func() {
			for v := view.Load(); v != nil; v = view.Load() {
				reached, want := 0, 0
				for _, t := range r.route(v, nil) {
					reached += len(t.Queues)
				}
				for range v.BindingsFrom("/", "e") {
					want++
				}
				if reached != want {
					t.Errorf("routed to %d queues, want %d", reached, want)
					return
				}
			}
		})
	}
	for i := range 500 {
		if b := nthBinding("fanout", i*7%100); i%3 == 0 {
			r.apply(meta.Bind{Binding: b})
		} else {
			r.apply(meta.Unbind{Binding: b})
		}
		view.Store(r.state.View())
	}
	view.Store(nil)
	publishers.Wait()
}

func TestExchangeCycleVisitedOnce(t *testing.T) {
	r := newFixture(t)
	r.apply(meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1})
	ring := []string{"e", "f", "g"}
	for _, name := range ring {
		r.apply(meta.ExchangeDeclare{VHost: "/", Name: name, Type: "fanout"})
	}
	for i, name := range ring {
		for _, to := range []string{name, ring[(i+1)%len(ring)]} {
			r.apply(meta.Bind{Binding: meta.Binding{VHost: "/", Source: name, Destination: to, ToExchange: true}})
		}
	}
	r.apply(meta.Bind{Binding: meta.Binding{VHost: "/", Source: "g", Destination: "q"}})
	if got := r.route(r.state.View(), nil); len(got) != 1 || len(got[0].Queues) != 1 {
		t.Errorf("targets = %+v, want one queue", got)
	}
}

func TestRoutingToQueuesWithManyTTLsIsLinear(t *testing.T) {
	longtest.Require(t, "a search of all targets shows only with tens of thousands of queues")
	costtest.Linear(t, 38_400, func(n int) func() {
		r := newFixture(t)
		r.apply(meta.ExchangeDeclare{VHost: "/", Name: "e", Type: "fanout"})
		for i := range n {
			b := nthBinding("fanout", i)
			r.apply(meta.QueueDeclare{VHost: "/", Name: b.Destination, Durable: true, Group: 1, Args: args("x-message-ttl", int64(i%(n/2)))}, meta.Bind{Binding: b})
		}
		r.route(r.state.View(), nil) // compiles the exchange
		return func() {
			if targets := r.route(r.state.View(), nil); len(targets) != n/2 {
				t.Fatalf("%d targets, want %d", len(targets), n/2)
			}
		}
	})
}

// BenchmarkBind measures a bind or unbind and the next publish. BenchmarkWalk measures the publish alone.
func BenchmarkBind(b *testing.B) {
	for _, kind := range exchangeTypes {
		for _, n := range []int{1000, 20000} {
			b.Run(fmt.Sprintf("%s-%d", kind, n), func(b *testing.B) {
				r := newFixture(b)
				r.bindMany(kind, n)
				extraBinding, key := nthBinding(kind, n), []byte("device.7.state")
				r.route(r.state.View(), key)
				b.ReportAllocs()
				for i := 0; b.Loop(); i++ {
					if i%2 == 0 {
						r.apply(meta.Bind{Binding: extraBinding})
					} else {
						r.apply(meta.Unbind{Binding: extraBinding})
					}
					r.route(r.state.View(), key)
				}
			})
		}
	}
}

func BenchmarkWalk(b *testing.B) {
	for _, kind := range exchangeTypes {
		for _, n := range []int{10, 1000, 20000} {
			b.Run(fmt.Sprintf("%s-%d", kind, n), func(b *testing.B) {
				r := newFixture(b)
				r.bindMany(kind, n)
				key := []byte("device.7.state")
				r.route(r.state.View(), key)
				b.ReportAllocs()
				for b.Loop() {
					r.route(r.state.View(), key)
				}
			})
		}
	}
}
