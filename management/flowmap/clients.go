package flowmap

import (
	"cmp"

	"warren/internal/sortby"
)

// addClients adds the clients that the operator may see, merged by name. If around is not nil, it adds only
// the publishers upstream of that node and the consumers downstream of it.
func (g *graph) addClients(clients []Client, around *Ref) {
	sortby.Func(clients, func(a, b Client) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Connection, b.Connection))
	})
	edges := clientEdges{graph: g, between: map[[2]Ref]*Edge{}}
	shared := map[Ref]bool{} // queues whose consumers have several names, or are not all visible
	first := map[Ref]string{}
	for i := range clients {
		c := &clients[i]
		visible := g.view.Visibility.Client(c.User, g.vhost)
		for _, s := range c.Queues {
			queue := Ref{Queue, s.Queue}
			first[queue] = cmp.Or(first[queue], c.Name)
			shared[queue] = shared[queue] || first[queue] != c.Name || !visible
		}
		if visible {
			edges.addPublisher(c, func(r Ref) bool { return around == nil || g.upstream[r] })
			edges.addConsumer(c, func(r Ref) bool { return around == nil || g.downstream[r] })
		}
	}
	measured := map[Ref]bool{}
	for _, e := range g.Edges {
		if e.Kind != consumes {
			continue
		}
		if e.Rate == nil && !shared[e.From] && !g.ClientsIncomplete {
			e.Rate = g.nodes[e.From].RateOut
		}
		n := g.nodes[e.To]
		n.Rate, measured[e.To] = sum(n.Rate, e.Rate, !measured[e.To]), true
	}
}

// clientEdges merges the edges of connections that have the same name.
type clientEdges struct {
	*graph
	between map[[2]Ref]*Edge
}

func (g clientEdges) addPublisher(c *Client, wanted func(Ref) bool) {
	from, rate := Ref{Publisher, c.Name}, c.Rate
	if len(c.Exchanges) > 1 && rate != nil && *rate > 0 {
		rate = nil // a connection's publishes are not counted per exchange
	}
	shown := false
	for _, name := range c.Exchanges {
		if to := (Ref{Exchange, name}); g.nodes[to] != nil && wanted(to) {
			shown = g.addEdge(Edge{From: from, To: to, Kind: publishes, Rate: rate}) || shown
		}
	}
	if shown {
		n := g.addConnection(from, c)
		n.Rate = sum(n.Rate, c.Rate, n.Connections == 1)
	}
}

func (g clientEdges) addConsumer(c *Client, wanted func(Ref) bool) {
	to, shown := Ref{Consumer, c.Name}, false
	for _, s := range c.Queues {
		if from := (Ref{Queue, s.Queue}); g.nodes[from] != nil && wanted(from) {
			shown = g.addEdge(Edge{From: from, To: to, Kind: consumes, Rate: s.Rate}) || shown
		}
	}
	if shown {
		g.addConnection(to, c)
	}
}

// addEdge adds an edge, or adds its rate to the edge with the same ends. It returns false if the map is full.
func (g clientEdges) addEdge(e Edge) bool {
	ends := [2]Ref{e.From, e.To}
	if known := g.between[ends]; known != nil {
		known.Rate = sum(known.Rate, e.Rate, false)
		return true
	}
	if !g.tryAddEdge(&e) {
		return false
	}
	g.between[ends] = &e
	return true
}

func (g clientEdges) addConnection(r Ref, c *Client) *Node {
	if g.nodes[r] == nil {
		g.put(&Node{ID: r, Connection: c.Connection})
	}
	g.nodes[r].Connections++
	return g.nodes[r]
}

// sum adds a rate to a total, or starts the total. The sum is unknown if any of its parts is.
func sum(total, rate *float64, first bool) *float64 {
	switch {
	case first:
		return rate
	case total == nil || rate == nil:
		return nil
	}
	return new(*total + *rate)
}
