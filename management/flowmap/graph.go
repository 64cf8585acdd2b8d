package flowmap

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/management/role"
	"warren/mq"
)

// streamType is the Node.Type of a stream.
const streamType = "stream"

// graph is a Map under construction.
type graph struct {
	Map
	view  role.View
	vhost string

	nodes            map[Ref]*Node
	countByKind      map[Kind]int
	hasPublisher     map[string]bool    // the exchanges that visible clients publish to
	directPublishers map[string]int     // the number of clients that publish to a queue without an exchange
	directRates      map[string]float64 // the sum of those clients' rates
	fallbackEdges    map[Ref][]*Edge    // the dead-letter and alternate edges of the whole vhost, by destination
	sourceCounts     map[Ref]int        // the number of edges into a node, including those that the map omits
	// upstream and downstream hold the nodes that send messages to, and receive messages from, the centre of
	// a neighbourhood. Both are nil in the map of a whole vhost.
	upstream, downstream map[Ref]bool
	bindingsRead         int
}

func newGraph(view role.View, vhost string, clients []Client) *graph {
	g := &graph{
		Map: Map{Nodes: []*Node{}, Edges: []*Edge{}}, view: view, vhost: vhost,
		nodes: map[Ref]*Node{}, countByKind: map[Kind]int{}, hasPublisher: map[string]bool{}, directPublishers: map[string]int{}, directRates: map[string]float64{},
		fallbackEdges: map[Ref][]*Edge{}, sourceCounts: map[Ref]int{},
	}
	for _, c := range clients {
		for _, name := range c.Targets {
			if g.directPublishers[name]++; c.Rate != nil {
				g.directRates[name] += *c.Rate
			}
		}
		for _, name := range c.Exchanges {
			g.hasPublisher[name] = g.hasPublisher[name] || view.Visibility.Client(c.User, vhost)
		}
	}
	add := func(e *Edge) {
		if e != nil {
			g.fallbackEdges[e.To] = append(g.fallbackEdges[e.To], e)
		}
	}
	for q := range view.EachQueue(vhost) {
		add(g.deadLetterEdge(q))
	}
	for x := range view.EachExchange(vhost) {
		add(g.alternateEdge(x))
	}
	return g
}

// isVisible reports whether the operator may see a name. The default exchange is always visible.
func (g *graph) isVisible(r Ref) bool {
	if r.Kind == Queue {
		return g.view.Visibility.Queue(g.vhost, r.Name)
	}
	return r.Name == "" || g.view.Visibility.Exchange(g.vhost, r.Name)
}

// deadLetterEdge returns the path of a queue's dead letters, or nil. A path through the default
// exchange with a fixed key leads straight to the queue of that name.
func (g *graph) deadLetterEdge(q *meta.Queue) *Edge {
	exchange, ok := q.EffectiveArgs().String("x-dead-letter-exchange")
	if !ok {
		return nil
	}
	e := &Edge{From: Ref{Queue, q.Name}, To: Ref{Exchange, exchange}, Kind: pathDeadLetter}
	if key, hasKey := q.EffectiveArgs().String("x-dead-letter-routing-key"); hasKey && exchange == "" {
		e.To = Ref{Queue, key}
	} else if hasKey {
		e.Keys = []string{key}
	}
	if !g.isVisible(e.To) {
		return nil
	}
	return e
}

func (g *graph) alternateEdge(x *meta.Exchange) *Edge {
	name, ok := x.EffectiveArgs().String("alternate-exchange")
	if !ok || !g.isVisible(Ref{Exchange, name}) {
		return nil
	}
	return &Edge{From: Ref{Exchange, x.Name}, To: Ref{Exchange, name}, Kind: pathAlternate}
}

// tryAddNode adds a visible queue or exchange, and reports whether the map has it.
func (g *graph) tryAddNode(r Ref) bool {
	if g.nodes[r] != nil {
		return true
	}
	if r.Kind == Queue && g.countByKind[Queue] >= queuesMax || r.Kind == Exchange && g.countByKind[Exchange] >= exchangesMax {
		g.Truncated = true
		return false
	}
	n := &Node{ID: r}
	if r.Kind == Queue {
		q := g.view.Unfiltered().Queue(g.vhost, r.Name)
		if n.Missing = q == nil; q != nil && q.IsStream() {
			n.Type = streamType
		}
	} else if x := g.view.Unfiltered().Exchange(g.vhost, r.Name); x != nil {
		n.Type = x.Type
	} else {
		n.Missing = true
	}
	g.insertNode(n)
	return true
}

func (g *graph) insertNode(n *Node) {
	g.nodes[n.ID], g.Nodes = n, append(g.Nodes, n)
	g.countByKind[n.ID.Kind]++
}

// tryAddEdge adds an edge, unless the map is full.
func (g *graph) tryAddEdge(e *Edge) bool {
	if len(g.Edges) >= edgesMax {
		g.Truncated = true
		return false
	}
	g.Edges = append(g.Edges, e)
	return true
}

// addVHost adds all queues, and all exchanges except the built-in ones that are not in use.
// If there are too many queues, it prefers those that receive or hold messages.
func (g *graph) addVHost(rank func(column string) map[mq.QueueID]float64) {
	for x := range g.view.EachExchange(g.vhost) {
		if x.Name != "" && !strings.HasPrefix(x.Name, "amq.") || g.inUse(x) {
			g.tryAddNode(Ref{Exchange, x.Name})
		}
	}
	queues := slices.Collect(g.view.EachQueue(g.vhost))
	if g.Truncated = g.Truncated || len(queues) > queuesMax; len(queues) > queuesMax {
		for _, column := range []string{"messages", "message_stats.publish_details.rate"} {
			values := rank(column)
			top := slices.DeleteFunc(slices.Clone(queues), func(q *meta.Queue) bool { return values[q.ID] <= 0 })
			slices.SortStableFunc(top, func(a, b *meta.Queue) int { return cmp.Compare(values[b.ID], values[a.ID]) })
			for _, q := range top[:min(len(top), queuesMax/4)] {
				g.tryAddNode(Ref{Queue, q.Name})
			}
		}
	}
	destinations := slices.SortedFunc(maps.Keys(g.fallbackEdges), compareRefs)
	for _, r := range destinations[:min(len(destinations), queuesMax/4)] {
		g.tryAddNode(r)
	}
	for _, q := range queues {
		if !g.tryAddNode(Ref{Queue, q.Name}) {
			return
		}
	}
}

func compareRefs(a, b Ref) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
}

func (g *graph) inUse(x *meta.Exchange) bool {
	return g.hasPublisher[x.Name] || g.alternateEdge(x) != nil ||
		!isEmpty(g.view.BindingsFrom(g.vhost, x.Name)) || !isEmpty(g.view.BindingsToExchange(g.vhost, x.Name))
}

func isEmpty(bindings iter.Seq[*meta.Binding]) bool {
	for range bindings {
		return false
	}
	return true
}

// addNeighbourhood adds centre, the nodes that its messages can come from, and the nodes that they can reach.
// A retry loop would connect most of a vhost, so the search follows at most one dead-letter edge upstream,
// and at most two downstream.
func (g *graph) addNeighbourhood(centre Ref) {
	g.tryAddNode(centre)
	g.downstream = g.addReachable(centre, 2, g.edgesFrom, func(e *Edge) Ref { return e.To })
	g.upstream = g.addReachable(centre, 1, g.edgesInto, func(e *Edge) Ref { return e.From })
	if centre == (Ref{Exchange, ""}) {
		for q := range g.view.EachQueue(g.vhost) {
			if r := (Ref{Queue, q.Name}); isEmpty(g.view.BindingsToQueue(g.vhost, q.Name)) && g.tryAddNode(r) {
				g.downstream[r] = true
			}
		}
	}
	g.bindingsRead = 0 // reset the count, so that addEdges can read up to bindingsMax again
}

// addReachable adds nodes breadth first, and returns them.
func (g *graph) addReachable(start Ref, deadLettersMax int, edges func(Ref) []*Edge, farEnd func(*Edge) Ref) map[Ref]bool {
	found, deadLetters := map[Ref]bool{start: true}, map[Ref]int{}
	for todo := []Ref{start}; len(todo) > 0; todo = todo[1:] {
		for _, e := range edges(todo[0]) {
			next := farEnd(e)
			if found[next] || !g.tryAddNode(next) {
				continue
			}
			found[next], deadLetters[next] = true, deadLetters[todo[0]]
			if e.Kind == pathDeadLetter {
				deadLetters[next]++
			}
			if deadLetters[next] < deadLettersMax {
				todo = append(todo, next)
			}
		}
	}
	return found
}

func (g *graph) edgesFrom(r Ref) (edges []*Edge) {
	var fallback *Edge
	if r.Kind == Queue {
		if q := g.view.Queue(g.vhost, r.Name); q != nil {
			fallback = g.deadLetterEdge(q)
		}
	} else if x := g.view.Exchange(g.vhost, r.Name); x != nil {
		edges, fallback = g.mergeBindings(g.view.BindingsFrom(g.vhost, r.Name)), g.alternateEdge(x)
	}
	if fallback != nil {
		edges = append(edges, fallback)
	}
	return edges
}

func (g *graph) edgesInto(r Ref) []*Edge {
	bindings := g.view.BindingsToQueue
	if r.Kind == Exchange {
		bindings = g.view.BindingsToExchange
	}
	return append(g.mergeBindings(bindings(g.vhost, r.Name)), g.fallbackEdges[r]...)
}

// mergeBindings returns one edge for each pair of nodes that has bindings.
func (g *graph) mergeBindings(bindings iter.Seq[*meta.Binding]) (edges []*Edge) {
	edgesByEnds := map[[2]Ref]*Edge{}
	for b := range bindings {
		if g.bindingsRead++; g.bindingsRead > bindingsMax {
			g.Truncated = true
			break
		}
		ends := [2]Ref{{Exchange, b.Source}, {Queue, b.Destination}}
		if b.ToExchange {
			ends[1].Kind = Exchange
		}
		e := edgesByEnds[ends]
		if e == nil {
			e = &Edge{From: ends[0], To: ends[1], Kind: pathBinding}
			edgesByEnds[ends], edges = e, append(edges, e)
		}
		if e.Bindings++; len(e.Keys) < keysMax {
			e.Keys = append(e.Keys, bindingLabel(b))
		}
	}
	return edges
}

// bindingLabel returns the routing key of a binding or, if that is empty, the headers that it matches.
func bindingLabel(b *meta.Binding) string {
	if b.Key != "" {
		return b.Key
	}
	var headers []string
	for _, a := range b.Args[:min(len(b.Args), keysMax+1)] {
		if !strings.HasPrefix(a.Key, "x-") {
			headers = append(headers, fmt.Sprintf("%.40s=%.40s", a.Key, fmt.Sprint(a.Value)))
		}
	}
	return strings.Join(headers, " ")
}

// addEdges adds the edges between the queues and exchanges of the map.
func (g *graph) addEdges() {
	for _, n := range g.Nodes {
		edges := g.edgesInto(n.ID)
		if g.sourceCounts[n.ID] = len(edges); n.ID.Kind == Queue {
			g.sourceCounts[n.ID] += g.directPublishers[n.ID.Name]
		}
		for _, e := range edges {
			if g.nodes[e.From] != nil {
				g.tryAddEdge(e)
			}
		}
	}
}
