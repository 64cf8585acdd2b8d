package resource

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"

	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/management/amount"
	"warren/management/api"
)

const (
	browseCountDefault = 50 // default page size
	browseCountMax     = 500
	browsePayloadBytes = 4096 // default payload size per message
	browsePayloadMax   = 64 << 10
	searchBytesMax     = 1024
	// inlinePayloadMax limits the payload in a JSON response. A download is not limited.
	inlinePayloadMax    = 8 << 20
	unlimitedBodyBytes  = 1<<31 - 1
	deadLetterGroupsMax = 200
)

func browseRoutes() []route {
	return []route{
		{"GET /api/warren/queues/{vhost}/{queue}/messages", operators, browseQueue},
		{"GET /api/warren/queues/{vhost}/{queue}/messages/{position}", operators, withLoaded((*request).queueFromPath, browseMessage)},
		{"GET /api/warren/queues/{vhost}/{queue}/counts", operators, withLoaded((*request).queueFromPath, countMessages)},
		{"GET /api/warren/dead-letters", operators, func(q *request) (any, error) { return listDeadLetters(q, q.accessibleVHosts()) }},
		{"GET /api/warren/dead-letters/{vhost}", operators, func(q *request) (any, error) {
			return listDeadLetters(q, []*meta.VHost{q.view.VHost(q.PathValue("vhost"))})
		}},
	}
}

// listDeadLetters returns the largest groups of dead letters in some vhosts.
func listDeadLetters(q *request, vhosts []*meta.VHost) (any, error) {
	var queues []*meta.Queue
	for _, h := range vhosts {
		queues = slices.AppendSeq(queues, q.view.EachQueue(h.Name))
	}
	name := q.URL.Query().Get("queue")
	if name != "" {
		queues = slices.DeleteFunc(queues, func(x *meta.Queue) bool { return x.Name != name })
	}
	summary, err := q.node.Messages.DeadLetters(q.ctx, q.caller(), queues, name != "")
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(summary.Groups, func(a, b api.DeadLetterGroup) int { return cmp.Compare(b.Count, a.Count) })
	if len(summary.Groups) > deadLetterGroupsMax {
		summary.Groups, summary.Complete = summary.Groups[:deadLetterGroupsMax], false
	}
	for i := range summary.Groups {
		g := &summary.Groups[i]
		g.OriginMissing = q.visibility().Queue(g.VHost, g.Origin) && q.view.Queue(g.VHost, g.Origin) == nil
	}
	return &summary, nil
}

func (q *request) caller() api.Caller { return api.Caller{User: q.operator.User} }

// amountParam reads a parameter of the query that counts units, and must not exceed limit.
func (q *request) amountParam(name string, unit typed.Unit, fallback, limit int64) (uint64, error) {
	text := q.URL.Query().Get(name)
	if text == "" {
		return uint64(fallback), nil
	}

	n, err := amount.Parse(name, text, unit, 0, limit)
	if err != nil {
		return 0, badRequest("%v", err)
	}
	return uint64(n), nil
}

// browseQueue lists messages of a queue without affecting them.
func browseQueue(q *request) (any, error) {
	x, err := q.queueFromPath()
	if err != nil {
		return nil, err
	}
	var req api.Browse
	if req.Search, req.Header, err = q.messageSelection(); err != nil {
		return nil, err
	}
	switch order := q.URL.Query().Get("order"); order {
	case "", "oldest":
	case "newest":
		req.Newest = true
	case "due":
		req.ByDue = true
	default:
		return nil, badRequest("order must be oldest, newest or due, not '%s'", order)
	}
	if req.From, err = q.amountParam("from", typed.Count, 0, math.MaxInt64); err != nil {
		return nil, err
	}
	count, err := q.amountParam("count", typed.Count, browseCountDefault, browseCountMax)
	if err != nil {
		return nil, err
	}
	truncate, err := q.amountParam("truncate", typed.Bytes, browsePayloadBytes, browsePayloadMax)
	if err != nil {
		return nil, err
	}
	if req.Count, req.BodyBytes = int(count), int(truncate); count == 0 {
		return nil, badRequest("count must be 1 or more")
	}
	return q.node.Messages.Browse(q.ctx, q.caller(), x, req)
}

// browseMessage shows one message or, with the parameter download, returns its payload as a file.
func browseMessage(q *request, x *meta.Queue) (any, error) {
	if err := q.checkBoolParams("download"); err != nil {
		return nil, err
	}
	if !q.boolParam("download") {
		return q.messageFromPath(x, inlinePayloadMax)
	}
	m, err := q.messageFromPath(x, unlimitedBodyBytes)
	if err != nil {
		return nil, err
	}
	name := fmt.Sprintf("%s-%d", x.Name, m.Position)
	if json.Valid(m.Body) {
		name += ".json"
	}
	return fileResponse{name, m.Body}, nil
}

func (q *request) messageFromPath(x *meta.Queue, bodyBytes int) (*api.Message, error) {
	position, err := strconv.ParseUint(q.PathValue("position"), 10, 64)
	if err != nil || position == 0 {
		return nil, badRequest("position must be a positive integer, not '%s'", q.PathValue("position"))
	}
	page, err := q.node.Messages.Browse(q.ctx, q.caller(), x, api.Browse{From: position, Count: 1, BodyBytes: bodyBytes})
	switch {
	case err != nil:
		return nil, err
	case len(page.Items) == 0 || page.Items[0].Position != position:
		return nil, &httpError{404, "not_found", fmt.Sprintf("the queue has no message at position %d", position)}
	}
	return &page.Items[0], nil
}

// tailRoutes use GET, because a tail changes nothing. As with browsing, only refusals are audited.
func tailRoutes() []route {
	return []route{
		{"GET /api/warren/queues/{vhost}/{queue}/tail", operators, withLoaded((*request).queueFromPath, func(q *request, x *meta.Queue) (any, error) {
			return q.pollTail(api.Tail{Queue: x})
		})},
		{"GET /api/warren/exchanges/{vhost}/{exchange}/tail", operators, func(q *request) (any, error) {
			x, err := q.exchangeFromPath("exchange")
			if err != nil {
				return nil, err
			}
			return q.pollTail(api.Tail{Exchange: x})
		}},
	}
}

func (q *request) pollTail(req api.Tail) (any, error) {
	query := q.URL.Query()
	if err := q.checkBoolParams("close"); err != nil {
		return nil, err
	}
	req.Pattern, req.Search, req.Cursor, req.Close = query.Get("routing_key"), query.Get("search"), query.Get("cursor"), q.boolParam("close")
	return q.node.Tails.Tail(q.ctx, q.caller(), req)
}
