package flowmap

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/managementtest"
	"warren/management/role"
	"warren/mq"
)

// shop is a sample vhost with statistics and clients.
type shop struct {
	managementtest.Node
	rates   map[string]float64 // of publishes, by the name of a queue or an exchange
	clients []Client
}

func (s *shop) exchange(name, kind string, args ...mq.Field) {
	s.Apply(meta.ExchangeDeclare{VHost: "/", Name: name, Type: kind, Durable: true, Args: args})
}

func (s *shop) queue(name, exchange, key string, args ...mq.Field) {
	s.Apply(meta.QueueDeclare{VHost: "/", Name: name, Durable: true, Group: 1, Args: args})
	if exchange != "" {
		s.Apply(meta.Bind{Binding: meta.Binding{VHost: "/", Source: exchange, Destination: name, Key: key}})
	}
}

func newShop() *shop {
	s := &shop{rates: map[string]float64{"orders": 10, "pay": 4, "mail": 10, "jobs": 2}}
	s.Bootstrap()
	s.exchange("orders", "topic", mq.Field{Key: "alternate-exchange", Value: "gone"})
	s.exchange("notify", "fanout")
	s.exchange("dlx", "fanout")
	s.Apply(meta.Bind{Binding: meta.Binding{VHost: "/", Source: "orders", Destination: "notify", ToExchange: true, Key: "#"}})
	s.queue("pay", "orders", "paid")
	s.queue("pay", "orders", "refund")
	s.queue("mail", "notify", "")
	s.queue("dead", "dlx", "")
	s.queue("lost", "orders", "x")
	s.queue("jobs", "", "", mq.Field{Key: "x-dead-letter-exchange", Value: ""}, mq.Field{Key: "x-dead-letter-routing-key", Value: "dead"})
	s.Apply(meta.PolicySet{Policy: meta.Policy{VHost: "/", Name: "p", Pattern: "^pay$", ApplyTo: "queues", Definition: mq.Table{{Key: "dead-letter-exchange", Value: "dlx"}}}})
	s.clients = []Client{
		{Connection: "1", Name: "web", User: "guest", Exchanges: []string{"orders"}, Rate: new(3.0)},
		{Connection: "2", Name: "web", User: "guest", Exchanges: []string{"orders"}, Rate: new(5.0)},
		{Connection: "3", Name: "cron", User: "ann", Exchanges: []string{"", "orders"}, Rate: new(4.0)},
		{Connection: "4", Name: "worker", User: "ann", Queues: []Subscription{{Queue: "pay", Rate: new(1.0)}, {Queue: "mail"}}},
	}
	return s
}

func (s *shop) Trends(_ context.Context, refs []api.ObjectRef, _ api.Ranges) []api.Trends {
	all := make([]api.Trends, len(refs))
	for i, r := range refs {
		if r.Kind == api.ObjectExchange {
			all[i] = api.Trends{"publish_in": {Rate: s.rates[r.Name]}, "publish_out": {Rate: 2 * s.rates[r.Name]}}
		} else if name := s.View().QueueByID(mq.QueueID(r.ID)).Name; name != "lost" {
			rate := s.rates[name]
			all[i] = api.Trends{"consumers": {Now: 1}, "publish": {Now: int64(rate), Rate: rate}, "deliver": {Rate: rate / 2}}
			if name == "moved" {
				all[i]["publish"] = api.Trend{Doubt: api.Doubt{Rate: api.LeaderChanged}}
			}
		}
	}
	return all
}

func (s *shop) Rank(context.Context, string) map[mq.QueueID]float64 {
	ranks := map[mq.QueueID]float64{}
	for name, rate := range s.rates {
		if q := s.View().Queue("/", name); q != nil {
			ranks[q.ID] = rate
		}
	}
	return ranks
}

func (s *shop) build(t *testing.T, user, tag string, around *Ref) *Map {
	visibility := &role.Visibility{View: s.View(), User: &mq.User{Name: user, Tags: []string{tag}}, MayUse: s.MayUse, ContextErr: t.Context().Err}
	clients := func(context.Context, string) ([]Client, bool) { return slices.Clone(s.clients), true }
	return Source{visibility.FilteredView(), s, clients}.Build(t.Context(), "/", around)
}

func (m *Map) node(kind Kind, name string) *Node {
	if i := slices.IndexFunc(m.Nodes, func(n *Node) bool { return n.ID == Ref{kind, name} }); i >= 0 {
		return m.Nodes[i]
	}
	return nil
}

// wantEdges compares the edges with lines of the form "from kind[keys] to rate".
func wantEdges(t *testing.T, m *Map, want ...string) {
	t.Helper()
	var got []string
	for _, e := range m.Edges {
		rate := "?"
		if e.Rate != nil {
			rate = fmt.Sprint(*e.Rate)
		}
		got = append(got, fmt.Sprintf("%s %s%v %s %s", e.From.Name, e.Kind, e.Keys, e.To.Name, rate))
		if m.node(e.From.Kind, e.From.Name) == nil || m.node(e.To.Kind, e.To.Name) == nil {
			t.Errorf("an end of the edge %v is not on the map", e)
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("got the edges\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestMapEdgesAndRates(t *testing.T) {
	m := newShop().build(t, "guest", "administrator", nil)
	wantEdges(t, m,
		"web publish[] orders 8", "cron publish[] orders ?", "cron publish[]  ?", " default[] jobs 2",
		"orders binding[paid refund] pay 4", "orders binding[x] lost ?", "orders binding[#] notify 10", "orders alternate[] gone ?",
		"notify binding[] mail 10", "pay dead_letter[] dlx ?", "dlx binding[] dead 0", "jobs dead_letter[] dead ?",
		"pay consume[] worker 1", "mail consume[] worker 5")
	if n := m.node(Queue, "lost"); n.Messages != nil || n.Rate != nil {
		t.Errorf("a queue without a leader has statistics: %+v", n)
	}
	if n := m.node(Publisher, "web"); n.Connections != 2 || *n.Rate != 8 {
		t.Errorf("two connections of one name: %+v", n)
	}
	if !m.node(Exchange, "gone").Missing || m.node(Exchange, "amq.topic") != nil || m.Truncated {
		t.Errorf("want a missing alternate exchange, no unused built-in exchange, and no truncation: %+v", m)
	}
}

func TestEdgeRateUnknownWithTwoSources(t *testing.T) {
	s := newShop()
	s.queue("mail", "orders", "mail")
	wantEdges(t, s.build(t, "guest", "administrator", &Ref{Queue, "mail"}), "web publish[] orders 8", "cron publish[] orders ?",
		"orders binding[#] notify ?", "orders binding[mail] mail ?", "notify binding[] mail ?", "mail consume[] worker 5")
}

func TestRateUnknownAfterLeaderChange(t *testing.T) {
	s := newShop()
	s.queue("moved", "dlx", "")
	wantEdges(t, s.build(t, "guest", "administrator", &Ref{Queue, "moved"}), "dlx binding[] moved ?", "pay dead_letter[] dlx ?")
}

func TestNeighbourhoodExcludesSiblings(t *testing.T) {
	s := newShop()
	wantEdges(t, s.build(t, "guest", "administrator", &Ref{Queue, "pay"}),
		"web publish[] orders 8", "cron publish[] orders ?", "orders binding[paid refund] pay 4", "pay consume[] worker 1",
		"pay dead_letter[] dlx ?", "dlx binding[] dead 0")
	wantEdges(t, s.build(t, "guest", "administrator", &Ref{Queue, "jobs"}), "cron publish[]  ?", " default[] jobs 2", "jobs dead_letter[] dead ?")
}

func TestMapFilteredByRole(t *testing.T) {
	s := newShop()
	s.Apply(meta.UserPut{Name: "ann"})
	s.Apply(meta.PermissionSet{User: "ann", VHost: "/", Read: "pay"})
	if m := s.build(t, "ann", "management", nil); m.node(Publisher, "web") != nil || m.node(Publisher, "cron") == nil {
		t.Errorf("the tag management must show only the user's own connections: %+v", m.Nodes)
	}
	m := s.build(t, "ann", "restricted-management", nil)
	wantEdges(t, m, "pay consume[] worker 1")
	if len(m.Nodes) != 2 {
		t.Errorf("a restricted user sees %d nodes, want its queue and its consumer", len(m.Nodes))
	}
}

func TestHiddenDefaultExchangeHasNoRate(t *testing.T) {
	s := newShop()
	s.rates[""] = 7
	s.queue("own", "", "", mq.Field{Key: "x-dead-letter-exchange", Value: ""})
	s.Apply(meta.UserPut{Name: "ann"})
	s.Apply(meta.PermissionSet{User: "ann", VHost: "/", Read: "own"})
	for tag, shown := range map[string]bool{"restricted-management": false, "management": true} {
		if n := s.build(t, "ann", tag, nil).node(Exchange, ""); (n.Rate != nil) != shown {
			t.Errorf("with the tag %s, the default exchange has a rate: %v, want %v", tag, n.Rate != nil, shown)
		}
	}
}

func TestLargeMapKeepsBusyQueues(t *testing.T) {
	s := newShop()
	for i := range queuesMax + 100 {
		s.queue(fmt.Sprintf("a%04d", i), "notify", "")
	}
	for _, around := range []*Ref{nil, {Exchange, "notify"}} {
		m := s.build(t, "guest", "administrator", around)
		if !m.Truncated || len(m.Nodes) > queuesMax+10 {
			t.Errorf("around %v: %d nodes, truncated %v", around, len(m.Nodes), m.Truncated)
		}
		if around == nil && m.node(Queue, "pay") == nil {
			t.Error("a busy queue was omitted")
		}
	}
}
