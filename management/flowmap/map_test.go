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

// sampleVHost is a fake node with one vhost, its statistics and its clients.
type sampleVHost struct {
	managementtest.Node
	rates   map[string]float64 // of publishes, by the name of a queue or an exchange
	clients []Client
}

func (s *sampleVHost) declareExchange(name, kind string, args ...mq.Field) {
	s.Apply(meta.ExchangeDeclare{VHost: "/", Name: name, Type: kind, Durable: true, Args: args})
}

func (s *sampleVHost) declareQueue(name, exchange, key string, args ...mq.Field) {
	s.Apply(meta.QueueDeclare{VHost: "/", Name: name, Durable: true, Group: 1, Args: args})
	if exchange != "" {
		s.Apply(meta.Bind{Binding: meta.Binding{VHost: "/", Source: exchange, Destination: name, Key: key}})
	}
}

func newSampleVHost() *sampleVHost {
	s := &sampleVHost{rates: map[string]float64{"orders": 10, "pay": 4, "mail": 10, "jobs": 2}}
	s.Bootstrap()
	s.declareExchange("orders", "topic", mq.Field{Key: "alternate-exchange", Value: "gone"})
	s.declareExchange("notify", "fanout")
	s.declareExchange("dlx", "fanout")
	s.Apply(meta.Bind{Binding: meta.Binding{VHost: "/", Source: "orders", Destination: "notify", ToExchange: true, Key: "#"}})
	s.declareQueue("pay", "orders", "paid")
	s.declareQueue("pay", "orders", "refund")
	s.declareQueue("mail", "notify", "")
	s.declareQueue("dead", "dlx", "")
	s.declareQueue("lost", "orders", "x")
	s.declareQueue("jobs", "", "", mq.Field{Key: "x-dead-letter-exchange", Value: ""}, mq.Field{Key: "x-dead-letter-routing-key", Value: "dead"})
	s.Apply(meta.PolicySet{Policy: meta.Policy{VHost: "/", Name: "p", Pattern: "^pay$", ApplyTo: "queues", Definition: mq.Table{{Key: "dead-letter-exchange", Value: "dlx"}}}})
	s.clients = []Client{
		{Connection: "1", Name: "web", User: "guest", Exchanges: []string{"orders"}, Rate: new(3.0)},
		{Connection: "2", Name: "web", User: "guest", Exchanges: []string{"orders"}, Rate: new(5.0)},
		{Connection: "3", Name: "cron", User: "ann", Exchanges: []string{"", "orders"}, Rate: new(4.0)},
		{Connection: "4", Name: "worker", User: "ann", Queues: []Subscription{{Queue: "pay", Rate: new(1.0)}, {Queue: "mail"}}},
	}
	return s
}

func (s *sampleVHost) Trends(_ context.Context, refs []api.ObjectRef, _ api.Ranges) []api.Trends {
	trends := make([]api.Trends, len(refs))
	for i, r := range refs {
		if r.Kind == api.ObjectExchange {
			trends[i] = api.Trends{"publish_in": {Rate: s.rates[r.Name]}, "publish_out": {Rate: 2 * s.rates[r.Name]}}
		} else if name := s.View().QueueByID(mq.QueueID(r.ID)).Name; name != "lost" {
			rate := s.rates[name]
			trends[i] = api.Trends{"consumers": {Now: 1}, "publish": {Now: int64(rate), Rate: rate}, "deliver": {Rate: rate / 2}}
			if name == "moved" {
				trends[i]["publish"] = api.Trend{Doubt: api.Doubt{Rate: api.LeaderChanged}}
			}
		}
	}
	return trends
}

func (s *sampleVHost) Rank(context.Context, string) map[mq.QueueID]float64 {
	ranks := map[mq.QueueID]float64{}
	for name, rate := range s.rates {
		if q := s.View().Queue("/", name); q != nil {
			ranks[q.ID] = rate
		}
	}
	return ranks
}

func (s *sampleVHost) buildMap(t *testing.T, user, tag string, centre *Ref) *Map {
	visibility := &role.Visibility{View: s.View(), User: &mq.User{Name: user, Tags: []string{tag}}, MayUse: s.MayUse, ContextErr: t.Context().Err}
	clients := func(context.Context, string) ([]Client, bool) { return slices.Clone(s.clients), true }
	return Source{View: visibility.FilteredView(), History: s, Clients: clients}.Build(t.Context(), "/", centre)
}

func (m *Map) findNode(kind Kind, name string) *Node {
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
		if m.findNode(e.From.Kind, e.From.Name) == nil || m.findNode(e.To.Kind, e.To.Name) == nil {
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
	m := newSampleVHost().buildMap(t, "guest", "administrator", nil)
	wantEdges(t, m,
		"web publish[] orders 8", "cron publish[] orders ?", "cron publish[]  ?", " default[] jobs 2",
		"orders binding[paid refund] pay 4", "orders binding[x] lost ?", "orders binding[#] notify 10", "orders alternate[] gone ?",
		"notify binding[] mail 10", "pay dead_letter[] dlx ?", "dlx binding[] dead 0", "jobs dead_letter[] dead ?",
		"pay consume[] worker 1", "mail consume[] worker 5")
	if n := m.findNode(Queue, "lost"); n.Messages != nil || n.Rate != nil {
		t.Errorf("a queue without a leader has statistics: %+v", n)
	}
	if n := m.findNode(Publisher, "web"); n.Connections != 2 || *n.Rate != 8 {
		t.Errorf("publisher node = %+v, want 2 connections with a total rate of 8", n)
	}
	if !m.findNode(Exchange, "gone").Missing || m.findNode(Exchange, "amq.topic") != nil || m.Truncated {
		t.Errorf("want a missing alternate exchange, no unused built-in exchange, and no truncation: %+v", m)
	}
}

func TestEdgeRateUnknownWithTwoSources(t *testing.T) {
	s := newSampleVHost()
	s.declareQueue("mail", "orders", "mail")
	wantEdges(t, s.buildMap(t, "guest", "administrator", &Ref{Queue, "mail"}), "web publish[] orders 8", "cron publish[] orders ?",
		"orders binding[#] notify ?", "orders binding[mail] mail ?", "notify binding[] mail ?", "mail consume[] worker 5")
}

func TestRateUnknownAfterLeaderChange(t *testing.T) {
	s := newSampleVHost()
	s.declareQueue("moved", "dlx", "")
	wantEdges(t, s.buildMap(t, "guest", "administrator", &Ref{Queue, "moved"}), "dlx binding[] moved ?", "pay dead_letter[] dlx ?")
}

func TestNeighbourhoodExcludesSiblings(t *testing.T) {
	s := newSampleVHost()
	wantEdges(t, s.buildMap(t, "guest", "administrator", &Ref{Queue, "pay"}),
		"web publish[] orders 8", "cron publish[] orders ?", "orders binding[paid refund] pay 4", "pay consume[] worker 1",
		"pay dead_letter[] dlx ?", "dlx binding[] dead 0")
	wantEdges(t, s.buildMap(t, "guest", "administrator", &Ref{Queue, "jobs"}), "cron publish[]  ?", " default[] jobs 2", "jobs dead_letter[] dead ?")
}

func TestMapFilteredByRole(t *testing.T) {
	s := newSampleVHost()
	s.Apply(meta.UserPut{Name: "ann"})
	s.Apply(meta.PermissionSet{User: "ann", VHost: "/", Read: "pay"})
	if m := s.buildMap(t, "ann", "management", nil); m.findNode(Publisher, "web") != nil || m.findNode(Publisher, "cron") == nil {
		t.Errorf("the tag management must show only the user's own connections: %+v", m.Nodes)
	}
	m := s.buildMap(t, "ann", "restricted-management", nil)
	wantEdges(t, m, "pay consume[] worker 1")
	if len(m.Nodes) != 2 {
		t.Errorf("a restricted user sees %d nodes, want its queue and its consumer", len(m.Nodes))
	}
}

func TestHiddenDefaultExchangeHasNoRate(t *testing.T) {
	s := newSampleVHost()
	s.rates[""] = 7
	s.declareQueue("own", "", "", mq.Field{Key: "x-dead-letter-exchange", Value: ""})
	s.Apply(meta.UserPut{Name: "ann"})
	s.Apply(meta.PermissionSet{User: "ann", VHost: "/", Read: "own"})
	for tag, wantRate := range map[string]bool{"restricted-management": false, "management": true} {
		if n := s.buildMap(t, "ann", tag, nil).findNode(Exchange, ""); (n.Rate != nil) != wantRate {
			t.Errorf("with the tag %s, the default exchange has a rate: %v, want %v", tag, n.Rate != nil, wantRate)
		}
	}
}

func TestLargeMapKeepsBusyQueues(t *testing.T) {
	s := newSampleVHost()
	for i := range queuesMax + 100 {
		s.declareQueue(fmt.Sprintf("a%04d", i), "notify", "")
	}
	for _, centre := range []*Ref{nil, {Exchange, "notify"}} {
		m := s.buildMap(t, "guest", "administrator", centre)
		if !m.Truncated || len(m.Nodes) > queuesMax+10 {
			t.Errorf("around %v: %d nodes, truncated = %v; want a map truncated to the limit", centre, len(m.Nodes), m.Truncated)
		}
		if centre == nil && m.findNode(Queue, "pay") == nil {
			t.Error("a busy queue was omitted")
		}
	}
}

func TestEachLinkHasItsOwnEdges(t *testing.T) {
	s := &sampleVHost{rates: map[string]float64{"b": 3, "": 3}}
	s.Bootstrap()
	s.declareQueue("a", "", "")
	s.declareQueue("b", "", "")
	s.clients = WithLinks([]Client{
		{Connection: "1", Name: "busy", User: "guest", Exchanges: []string{""}, Rate: new(3.0)},
		{Connection: "2", Name: "busy", User: "guest", Queues: []Subscription{{Queue: "a", Rate: new(3.0)}}},
	}, []Link{{Name: "busy", User: "guest", Queue: "b"}, {Name: "idle", User: "guest", Queue: "b"}, {Name: "up", User: "guest", Exchange: "amq.topic"}}, true)
	wantEdges(t, s.buildMap(t, "guest", "administrator", nil), "busy publish[] b 3", "a consume[] busy 3", "idle publish[] b 0", "up publish[] amq.topic 0")
}

func TestLongClientNamesStayDistinct(t *testing.T) {
	common := strings.Repeat("x", 1000)
	if a, b := ClientName(common+"a"), ClientName(common+"b"); a == b || len(a) > nameBytesMax {
		t.Errorf("the names are %q and %q", a, b)
	}
}
