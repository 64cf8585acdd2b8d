package session

import (
	"runtime"
	"slices"
	"testing"
	"weak"

	"warren/broker/route"
	"warren/fsm/meta"
	"warren/mq"
)

func TestRouteCacheDropsOnlyAffectedRoutes(t *testing.T) {
	declare := func(name string) meta.Op { return meta.QueueDeclare{VHost: "/", Name: name, Durable: true, Group: 1} }
	bind := func(source, destination string, toExchange bool) meta.Op {
		return meta.Bind{Binding: meta.Binding{VHost: "/", Source: source, Destination: destination, ToExchange: toExchange}}
	}
	with := func(v *meta.View, ops ...meta.Op) *meta.View {
		for _, op := range ops {
			var r meta.Result
			if v, r = v.With(op); r.Err != nil {
				t.Fatal(r.Err)
			}
		}
		return v
	}
	base := with(meta.New().View(), meta.ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{{"n"}}, DefaultUser: "u", DefaultVHost: "/"},
		declare("a"), declare("b"), bind("amq.fanout", "amq.direct", true), bind("amq.direct", "b", false))
	routes := map[string][2]string{"named": {"", "a"}, "missing": {"", "new"}, "chained": {"amq.fanout", ""}} // exchange and key
	publish := func(name string) *mq.Publish {
		return &mq.Publish{Content: mq.NewContent(routes[name][0], routes[name][1], []byte{0, 0}, 0)}
	}
	for name, c := range map[string]struct {
		op      meta.Op
		dropped []string
	}{
		"other queue":    {declare("other"), nil},
		"other binding":  {bind("amq.topic", "a", false), nil},
		"declaration":    {declare("new"), []string{"missing"}},
		"named deletion": {meta.QueueDelete{VHost: "/", Name: "a"}, []string{"named"}},
		"bound deletion": {meta.QueueDelete{VHost: "/", Name: "b"}, []string{"chained"}},
		"binding":        {bind("amq.direct", "a", false), []string{"chained"}},
		"permission":     {meta.PermissionClear{User: "u", VHost: "/"}, []string{"named", "missing", "chained"}},
	} {
		var cache routeCache
		for r, to := range routes {
			result, _, err := route.New(nil, nil).Route(base, base.Exchange("/", to[0]), publish(r).Content, [][]byte{[]byte(to[1])})
			if _, cached := cache.get(base, publish(r)); err != nil || cached {
				t.Fatal(cached, err)
			}
			cache.put(base, 0, publish(r), result)
		}
		next := with(base, c.op)
		for r := range routes {
			if _, cached := cache.get(next, publish(r)); cached == slices.Contains(c.dropped, r) {
				t.Errorf("%s: route %q is cached: %t", name, r, cached)
			}
		}
	}
}

func TestRouteCacheDoesNotKeepItsViewInMemory(t *testing.T) {
	cache, v := new(routeCache), meta.New().View()
	cache.get(v, &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0)})
	view := weak.Make(v)
	runtime.GC()
	if view.Value() != nil {
		t.Error("the View is still reachable")
	}
	runtime.KeepAlive(cache)
}
