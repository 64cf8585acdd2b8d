package federation

import (
	"fmt"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
)

func newBindings() *bindings {
	return &bindings{
		from: format.Site{Cluster: "up", VHost: "/"}, to: format.Site{Cluster: "down", VHost: "shop"},
		label: "shop:x B", maxHops: 3, sentByID: map[string]*sentBinding{},
	}
}

func TestBindingUpdatesAreIncremental(t *testing.T) {
	m, bs := newMetadata(t, declareExchange("x"), declareExchange("inner"), declareQueue("q")), newBindings()
	toQueue := meta.Binding{VHost: "shop", Source: "x", Destination: "q", Key: "a"}
	toExchange := meta.Binding{VHost: "shop", Source: "x", Destination: "inner", ToExchange: true, Key: "a"}
	other := meta.Binding{VHost: "shop", Source: "x", Destination: "q", Key: "b"}
	for i, step := range []struct {
		ops  []meta.Op
		want string
	}{
		{[]meta.Op{meta.Bind{Binding: toQueue}, meta.Bind{Binding: toExchange}}, "+a"},
		{[]meta.Op{meta.Unbind{Binding: toExchange}}, ""},
		{[]meta.Op{meta.Unbind{Binding: toQueue}, meta.Bind{Binding: toExchange}}, ""},
		{[]meta.Op{meta.Unbind{Binding: toExchange}, meta.Bind{Binding: other}}, "+b-a"},
		{[]meta.Op{meta.ExchangeDelete{VHost: "shop", Name: "x"}, declareExchange("x"), meta.Bind{Binding: toQueue}}, "+a-b"},
	} {
		m.apply(step.ops...)
		got := ""
		for _, op := range bs.update(m.Exchange("shop", "x")) {
			if bind, ok := op.(mq.ExchangeBind); ok {
				got += "+" + bind.RoutingKey
			} else {
				got += "-" + op.(mq.ExchangeUnbind).RoutingKey
			}
		}
		if got != step.want {
			t.Errorf("step %d: got %q, want %q", i, got, step.want)
		}
	}
}

func TestBindingPropagationHops(t *testing.T) {
	entry := func(cluster string, hops int16) any {
		return append(format.Site{Cluster: cluster, VHost: "/"}.Fields(), mq.Field{Key: "hops", Value: hops})
	}
	for _, c := range []struct {
		path []any
		hops int // 0 if the binding is not propagated
	}{
		{nil, 3},
		{[]any{entry("far", 9)}, 3},
		{[]any{entry("far", 2)}, 1},
		{[]any{entry("far", 1)}, 0},
		{[]any{entry("far", 9), entry("up", 9)}, 0},
		{[]any{"malformed"}, 0},
	} {
		args, propagates := newBindings().upstreamArgs(&meta.Binding{Args: mq.Table{{Key: "colour", Value: "red"}, {Key: boundFrom, Value: c.path}}})
		localEntry := fmt.Sprintf("[{cluster-name down} {vhost shop} {exchange shop:x B} {hops %d}]", c.hops)
		want := fmt.Sprint(mq.Table{{Key: "colour", Value: "red"}, {Key: boundFrom, Value: append([]any{localEntry}, c.path...)}})
		if propagates != (c.hops > 0) || propagates && fmt.Sprint(args) != want {
			t.Errorf("%v: got %v, want %d hops", c.path, args, c.hops)
		}
	}
}
