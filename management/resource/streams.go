package resource

import (
	"cmp"
	"math"
	"slices"

	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/management/api"
	"warren/management/column"
	"warren/mq"
)

func streamRoutes() []route {
	const connection = "/api/stream/connections/{vhost}/{connection}"
	listPublishers, listConsumers := listStreamClients(true), listStreamClients(false)
	return []route{
		{"GET /api/stream/connections", anyVHost, listStreamConnections},
		{"GET /api/stream/connections/{vhost}", anyVHost, listStreamConnections},
		{"GET " + connection, anyVHost, func(q *request) (any, error) {
			c, err := streamConnectionFromPath(q, q.mayView)
			if err != nil {
				return nil, err
			}
			return objectWithStats(q, *c, connectionRef, connectionObject)
		}},
		{"DELETE " + connection, anyVHost, func(q *request) (any, error) {
			c, err := streamConnectionFromPath(q, q.mayClose)
			if err != nil {
				return nil, err
			}
			return q.disconnect(c)
		}},
		{"GET " + connection + "/publishers", anyVHost, listPublishers},
		{"GET " + connection + "/consumers", anyVHost, listConsumers},
		{"GET /api/stream/publishers", anyVHost, listPublishers},
		{"GET /api/stream/publishers/{vhost}", anyVHost, listPublishers},
		{"GET /api/stream/publishers/{vhost}/{stream}", anyVHost, listPublishers},
		{"GET /api/stream/consumers", anyVHost, listConsumers},
		{"GET /api/stream/consumers/{vhost}", anyVHost, listConsumers},
		{"GET /api/stream/consumers/{vhost}/{stream}", anyVHost, listConsumers},
		{"GET /api/stream/{vhost}/{stream}/tracking", operators, withLoaded(readableStream, showStreamTracking)},
		{"GET /api/warren/streams/{vhost}/{stream}/readers", operators, withLoaded(streamFromPath, listStreamReaders)},
		{"GET /api/warren/streams/{vhost}/{stream}/messages", operators, withLoaded(readableStream, browseStream)},
	}
}

func streamFromPath(q *request) (*meta.Queue, error) {
	x := q.view.Queue(q.PathValue("vhost"), q.PathValue("stream"))
	switch {
	case x == nil:
		return nil, notFound()
	case !x.IsStream():
		return nil, badRequest("queue '%s' is not a stream", x.Name)
	}
	return x, nil
}

// readableStream returns the stream that the path names, if the operator may read it.
func readableStream(q *request) (*meta.Queue, error) {
	x, err := streamFromPath(q)
	if err != nil {
		return nil, err
	}
	return x, q.node.Messages.MayRead(q.ctx, q.operator.User, x)
}

func listStreamConnections(q *request) (any, error) {
	vhost := q.PathValue("vhost")
	return q.listConnectionsWhere(func(c *api.Connection) bool {
		return c.Protocol == api.StreamProtocol && (vhost == "" || c.VHost == vhost)
	})
}

// streamConnectionFromPath returns the connection that the path names, if isAllowed accepts it.
func streamConnectionFromPath(q *request, isAllowed func(*api.Connection) bool) (*api.Connection, error) {
	matches := q.allClients.Connections(q.ctx, q.PathValue("connection"))
	switch {
	case len(matches) == 0 || matches[0].Protocol != api.StreamProtocol || matches[0].VHost != q.PathValue("vhost"):
		return nil, notFound()
	case !isAllowed(&matches[0]):
		return nil, notAuthorised("User not authorised to access object")
	}
	return &matches[0], nil
}

// listStreamClients lists the stream protocol's publishers or subscriptions, within the vhost, the stream or
// the connection that the path names. A monitoring user sees the clients of all streams, as with the
// consumers of queues.
func listStreamClients(publishers bool) func(*request) (any, error) {
	return func(q *request) (any, error) {
		s, vhost, stream, connection := q.visibility(), q.PathValue("vhost"), q.PathValue("stream"), q.PathValue("connection")
		isVisible := func(vhost, stream string) bool { return s.Monitors() || s.Queue(vhost, stream) }
		if stream != "" && (!isVisible(vhost, stream) || q.view.Unfiltered().Queue(vhost, stream) == nil) {
			return nil, notFound()
		}
		if connection != "" {
			if _, err := streamConnectionFromPath(q, q.mayView); err != nil {
				return nil, err
			}
		}
		clients := slices.DeleteFunc(q.node.Streams.Clients(q.ctx, vhost, stream), func(c api.StreamClient) bool {
			return c.Protocol != api.StreamProtocol || c.Publisher != publishers || connection != "" && c.Connection != connection ||
				!s.Client(c.User, c.VHost) || !isVisible(c.VHost, c.Stream)
		})
		return simpleList(q, clients, func(c api.StreamClient) string { return c.Stream }, func(c api.StreamClient) object {
			o, details := object(c.Row()), column.ConnectionDetails(c.Connection, "")
			details["node"], details["user"] = c.Node, c.User
			o["connection_details"], o["queue"] = details, object{"name": c.Stream, "vhost": c.VHost}
			return o
		})
	}
}

func showStreamTracking(q *request, x *meta.Queue) (any, error) {
	tracked, err := q.node.Streams.Tracking(q.ctx, x)
	if err != nil {
		return nil, err
	}
	byKind := map[string]object{api.TrackedOffset: {}, api.TrackedWriter: {}}
	for _, t := range tracked {
		byKind[t.Kind][t.Name] = t.Value
	}
	if kind := q.URL.Query().Get("type"); byKind[kind] != nil {
		return object{kind + "s": byKind[kind]}, nil
	}
	return object{"offsets": byKind[api.TrackedOffset], "writers": byKind[api.TrackedWriter]}, nil
}

// listStreamReaders lists the readers of all protocols. It names only the clients that the operator sees.
func listStreamReaders(q *request, x *meta.Queue) (any, error) {
	readers := slices.DeleteFunc(q.node.Streams.Clients(q.ctx, x.VHost, x.Name), func(c api.StreamClient) bool { return c.Publisher })
	return simpleList(q, readers, func(c api.StreamClient) string { return c.Name }, func(c api.StreamClient) object {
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
	offset, offsetErr := q.amountParam("offset", typed.Count, 0, math.MaxInt64)
	timeMs, timeErr := q.timeParam("time")
	count, countErr := q.amountParam("count", typed.Count, browseCountDefault, browseCountMax)
	truncate, truncateErr := q.amountParam("truncate", typed.Bytes, browsePayloadBytes, browsePayloadMax)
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
		req.Start = mq.StreamStart{Kind: mq.StartTime, TimeMs: timeMs}
	}
	return q.node.Streams.Browse(q.ctx, x, req)
}

// setStreamCounts replaces the counts in a stream's queue object with the counts of the stream.
func setStreamCounts(o object, shares api.StreamShares) {
	for _, name := range []string{"removals", "idle_since", "consumer_capacity", "consumer_utilisation"} {
		delete(o, name)
	}
	stats := shares.Stats()
	if stats == nil {
		for _, name := range []string{"messages", "messages_ready", "messages_unacknowledged"} {
			delete(o, name)
			delete(o, name+"_details") // the samples are 0, whatever the stream retains
		}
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
	var gaps []object
	for g := stats.LastGap; g != nil; g = g.Earlier {
		gaps = append(gaps, object{"from": g.From, "to": g.To})
	}
	if gaps != nil {
		o["offset_gaps"] = gaps
	}
}

// rankWithStreams is like History.Rank, but also includes the counts of the streams among queues.
func rankWithStreams(q *request, column string, queues []*meta.Queue) map[mq.QueueID]float64 {
	values := q.node.History.Rank(q.ctx, column)
	if values == nil {
		return nil
	}
	for id, shares := range api.SharesOfStreams(q.ctx, q.node.Streams, queues) {
		if n, ok := shares.Counts()[column]; ok {
			values[id] = float64(n)
		}
	}
	return values
}
