package flowmap

import (
	"cmp"
	"slices"
)

// addClients adds the clients that the operator may see, merged by name. If centre is not nil, it adds only
// the publishers upstream of that node and the consumers downstream of it.
func (g *graph) addClients(clients []Client, centre *Ref) {
	slices.SortFunc(clients, func(a, b Client) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Connection, b.Connection))
	})
	edges := clientEdges{graph: g, edgesByEnds: map[[2]Ref]*Edge{}}
	isShared := map[Ref]bool{} // queues whose consumers have several names, or are not all visible
	firstConsumer := map[Ref]string{}
	for i := range clients {
		c := &clients[i]
		visible := g.view.Visibility.Client(c.User, g.vhost)
		for _, s := range c.Queues {
			queue := Ref{Queue, s.Queue}
			firstConsumer[queue] = cmp.Or(firstConsumer[queue], c.Name)
			isShared[queue] = isShared[queue] || firstConsumer[queue] != c.Name || !visible
		}
		if visible {
			edges.addPublisher(c, func(r Ref) bool { return centre == nil || g.upstream[r] })
			edges.addConsumer(c, func(r Ref) bool { return centre == nil || g.downstream[r] })
		}
	}
	hasRate := map[Ref]bool{}
	for _, e := range g.Edges {
		if e.Kind == pathPublish && e.To.Kind == Queue && e.Rate == nil && g.hasExactSources(e.To, 1) && !g.ClientsIncomplete && !g.hasPublisher[""] {
			e.Rate = g.nodes[e.To].Rate
		}
		if e.Kind != pathConsume {
			continue
		}
		if e.Rate == nil && !isShared[e.From] && !g.ClientsIncomplete {
			e.Rate = g.nodes[e.From].RateOut
		}
		n := g.nodes[e.To]
		n.Rate, hasRate[e.To] = addRate(n.Rate, e.Rate, !hasRate[e.To]), true
	}
}

// clientEdges merges the edges of connections that have the same name.
type clientEdges struct {
	*graph
	edgesByEnds map[[2]Ref]*Edge
}

func (g clientEdges) addPublisher(c *Client, include func(Ref) bool) {
	from, rate := Ref{Publisher, c.Name}, c.Rate
	if len(c.Exchanges)+len(c.Targets) > 1 && rate != nil && *rate > 0 {
		rate = nil // a connection's publishes are not counted per exchange
	}
	hasEdge := false
	add := func(kind Kind, names []string) {
		for _, name := range names {
			if to := (Ref{kind, name}); g.nodes[to] != nil && include(to) {
				hasEdge = g.addEdge(Edge{From: from, To: to, Kind: pathPublish, Rate: rate}) || hasEdge
			}
		}
	}
	add(Exchange, c.Exchanges)
	add(Queue, c.Targets)
	if hasEdge {
		n := g.addConnection(from, c)
		n.Rate = addRate(n.Rate, c.Rate, n.Connections <= 1)
	}
}

func (g clientEdges) addConsumer(c *Client, include func(Ref) bool) {
	to, hasEdge := Ref{Consumer, c.Name}, false
	for _, s := range c.Queues {
		if from := (Ref{Queue, s.Queue}); g.nodes[from] != nil && include(from) {
			hasEdge = g.addEdge(Edge{From: from, To: to, Kind: pathConsume, Rate: s.Rate}) || hasEdge
		}
	}
	if hasEdge {
		g.addConnection(to, c)
	}
}

// addEdge adds an edge, or adds its rate to the edge with the same ends. It returns false if the map is full.
func (g clientEdges) addEdge(e Edge) bool {
	ends := [2]Ref{e.From, e.To}
	if existing := g.edgesByEnds[ends]; existing != nil {
		existing.Rate = addRate(existing.Rate, e.Rate, false)
		return true
	}
	if !g.tryAddEdge(&e) {
		return false
	}
	g.edgesByEnds[ends] = &e
	return true
}

func (g clientEdges) addConnection(r Ref, c *Client) *Node {
	if g.nodes[r] == nil {
		g.insertNode(&Node{ID: r, Connection: c.Connection})
	}
	if c.Connection != "" { // otherwise it is a link that has not published
		g.nodes[r].Connections++
	}
	return g.nodes[r]
}

// addRate adds a rate to a total, or starts the total. The sum is unknown if any of its parts is.
func addRate(total, rate *float64, isFirst bool) *float64 {
	switch {
	case isFirst:
		return rate
	case total == nil || rate == nil:
		return nil
	}
	return new(*total + *rate)
}
