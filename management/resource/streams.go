package resource

import (
	"cmp"
	"math"
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

func streamRoutes() []route {
	const connection = "/api/stream/connections/{vhost}/{connection}"
	publishers, consumers := listStreamClients(true), listStreamClients(false)
	return []route{
		{"GET /api/stream/connections", anyVHost, streamConnections},
		{"GET /api/stream/connections/{vhost}", anyVHost, streamConnections},
		{"GET " + connection, anyVHost, func(q *request) (any, error) {
			c, err := streamConnection(q, q.mayView)
			if err != nil {
				return nil, err
			}
			return objectWithStats(q, *c, connectionRef, connectionObject)
		}},
		{"DELETE " + connection, anyVHost, func(q *request) (any, error) {
			c, err := streamConnection(q, q.mayClose)
			if err != nil {
				return nil, err
			}
			return q.close(c)
		}},
		{"GET " + connection + "/publishers", anyVHost, publishers},
		{"GET " + connection + "/consumers", anyVHost, consumers},
		{"GET /api/stream/publishers", anyVHost, publishers},
		{"GET /api/stream/publishers/{vhost}", anyVHost, publishers},
		{"GET /api/stream/publishers/{vhost}/{stream}", anyVHost, publishers},
		{"GET /api/stream/consumers", anyVHost, consumers},
		{"GET /api/stream/consumers/{vhost}", anyVHost, consumers},
		{"GET /api/stream/consumers/{vhost}/{stream}", anyVHost, consumers},
		{"GET /api/stream/{vhost}/{stream}/tracking", operators, with(readableStream, streamTracking)},
		{"GET /api/warren/streams/{vhost}/{stream}/readers", operators, with(streamOfPath, streamReaders)},
		{"GET /api/warren/streams/{vhost}/{stream}/messages", operators, with(readableStream, browseStream)},
	}
}

// streamOfPath returns the stream that the path names.
func streamOfPath(q *request) (*meta.Queue, error) {
	x := q.view.Queue(q.PathValue("vhost"), q.PathValue("stream"))
	switch {
	case x == nil:
		return nil, notFound()
	case !x.IsStream():
		return nil, badRequest("queue '%s' is not a stream", x.Name)
	}
	return x, nil
}

// readableStream is streamOfPath for a request that needs the permission to read it.
func readableStream(q *request) (*meta.Queue, error) {
	x, err := streamOfPath(q)
	if err != nil {
		return nil, err
	}
	return x, q.node.Messages.MayRead(q.ctx, q.operator.User, x)
}

func streamConnections(q *request) (any, error) {
	vhost := q.PathValue("vhost")
	return q.connectionsWhere(func(c *api.Connection) bool {
		return c.Protocol == api.StreamProtocol && (vhost == "" || c.VHost == vhost)
	})
}

// streamConnection returns the connection that the path names, if the function may returns true for it.
func streamConnection(q *request, may func(*api.Connection) bool) (*api.Connection, error) {
	found := q.allClients.Connections(q.ctx, q.PathValue("connection"))
	switch {
	case len(found) == 0 || found[0].Protocol != api.StreamProtocol || found[0].VHost != q.PathValue("vhost"):
		return nil, notFound()
	case !may(&found[0]):
		return nil, notAuthorised("User not authorised to access object")
	}
	return &found[0], nil
}

// listStreamClients lists the stream protocol's publishers or subscriptions, within the vhost, the stream or
// the connection that the path names. A monitoring user sees the clients of all streams, as with the
// consumers of queues.
func listStreamClients(publishers bool) func(*request) (any, error) {
	return func(q *request) (any, error) {
		s, vhost, stream, connection := q.visibility(), q.PathValue("vhost"), q.PathValue("stream"), q.PathValue("connection")
		shown := func(vhost, stream string) bool { return s.Monitors() || s.Queue(vhost, stream) }
		if stream != "" && (!shown(vhost, stream) || q.view.Unfiltered().Queue(vhost, stream) == nil) {
			return nil, notFound()
		}
		if connection != "" {
			if _, err := streamConnection(q, q.mayView); err != nil {
				return nil, err
			}
		}
		all := slices.DeleteFunc(q.node.Streams.Clients(q.ctx, vhost, stream), func(c api.StreamClient) bool {
			return c.Protocol != api.StreamProtocol || c.Publisher != publishers || connection != "" && c.Connection != connection ||
				!s.Client(c.User, c.VHost) || !shown(c.VHost, c.Stream)
		})
		return simpleList(q, all, func(c api.StreamClient) string { return c.Stream }, func(c api.StreamClient) object {
			o, details := object(c.Row()), connectionDetails(c.Connection, "")
			details["node"], details["user"] = c.Node, c.User
			o["connection_details"], o["queue"] = details, object{"name": c.Stream, "vhost": c.VHost}
			return o
		})
	}
}

func streamTracking(q *request, x *meta.Queue) (any, error) {
	all, err := q.node.Streams.Tracking(q.ctx, x)
	if err != nil {
		return nil, err
	}
	byKind := map[string]object{api.TrackedOffset: {}, api.TrackedWriter: {}}
	for _, t := range all {
		byKind[t.Kind][t.Name] = t.Value
	}
	if kind := q.URL.Query().Get("type"); byKind[kind] != nil {
		return object{kind + "s": byKind[kind]}, nil
	}
	return object{"offsets": byKind[api.TrackedOffset], "writers": byKind[api.TrackedWriter]}, nil
}

// streamReaders lists the readers of all protocols. It names only the clients that the operator sees.
func streamReaders(q *request, x *meta.Queue) (any, error) {
	all := slices.DeleteFunc(q.node.Streams.Clients(q.ctx, x.VHost, x.Name), func(c api.StreamClient) bool { return c.Publisher })
	return simpleList(q, all, func(c api.StreamClient) string { return c.Name }, func(c api.StreamClient) object {
		o := object{"name": c.Name, "protocol": c.Protocol, "node": c.Node, "active": c.Active()}
		if c.Active() {
			o["next_offset"] = c.Next
		}
		if c.Lag != nil {
			o["lag"] = *c.Lag
		}
		if q.visibility().Client(c.User, c.VHost) {
			o["connection"], o["user"] = c.Connection, c.User
		}
		return o
	})
}

func browseStream(q *request, x *meta.Queue) (any, error) {
	offset, offsetErr := q.uintParam("offset", 0, math.MaxUint64)
	timeMs, timeErr := q.uintParam("time", 0, math.MaxInt64)
	count, countErr := q.uintParam("count", browseCount, browseCountMax)
	truncate, truncateErr := q.uintParam("truncate", browsePayloadBytes, browsePayloadMax)
	if err := cmp.Or(offsetErr, timeErr, countErr, truncateErr); err != nil {
		return nil, err
	}
	req := api.StreamBrowse{Count: int(count), BodyBytes: int(truncate)}
	switch byOffset, byTime := q.URL.Query().Get("offset") != "", q.URL.Query().Get("time") != ""; {
	case count == 0:
		return nil, badRequest("count must be 1 or more")
	case byOffset && byTime:
		return nil, badRequest("give offset or time, not both")
	case byOffset:
		req.Start = mq.StreamStart{Kind: mq.StartOffset, Offset: offset}
	case byTime:
		req.Start = mq.StreamStart{Kind: mq.StartTime, TimeMs: int64(timeMs)}
	}
	return q.node.Streams.Browse(q.ctx, x, req)
}

// addStream replaces the counts in a stream's queue object with the counts of the stream.
func addStream(o object, shares api.StreamShares) {
	for _, name := range []string{"removals", "idle_since", "consumer_capacity", "consumer_utilisation"} {
		delete(o, name)
	}
	stats := shares.Stats()
	if stats == nil {
		delete(o, "messages")
		delete(o, "messages_ready")
		o["state"] = "down"
		return
	}
	for name, n := range shares.Counts() {
		o[name] = n
		if _, sampled := o[name+"_details"]; sampled {
			o[name+"_details"] = object{"rate": 0.0} // the sampled history covers only queue lengths, which are 0 for a stream
		}
	}
	readers := object{}
	for _, s := range shares {
		readers[s.Node] = s.Readers
	}
	o["segments"], o["readers"], o["first_offset"], o["next_offset"] = stats.Segments, readers, stats.First, stats.Next
	o["first_timestamp"], o["last_timestamp"] = stats.FirstMs, stats.LastMs
}

// rankWithStreams is like History.Rank, but also includes the counts of the streams in all.
func rankWithStreams(q *request, column string, all []*meta.Queue) map[mq.QueueID]float64 {
	values := q.node.History.Rank(q.ctx, column)
	if values == nil {
		return nil
	}
	for id, shares := range api.SharesOfStreams(q.ctx, q.node.Streams, all) {
		if n, ok := shares.Counts()[column]; ok {
			values[id] = float64(n)
		}
	}
	return values
}
