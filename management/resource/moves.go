package resource

import (
	"bytes"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"io"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/internal/jsonnumber"
	"warren/management/api"
)

const (
	movePositionsMax = 100_000 // positions in one request
	moveRateMax      = 1_000_000
)

func moveRoutes() []route {
	return []route{
		{"POST /api/warren/queues/{vhost}/{queue}/moves", operators, withLoaded((*request).queueFromPath, beginMove)},
		{"GET /api/warren/moves", operators, listMoves},
		{"GET /api/warren/moves/{id}", operators, showMove},
		{"DELETE /api/warren/moves/{id}", operators, withLoaded((*request).moveFromPath, cancelMove)},
	}
}

type moveBody struct {
	Messages    *[]uint64                `json:"messages"`
	Search      string                   `json:"search"`
	Header      *string                  `json:"header"`
	QueueID     string                   `json:"queue_id"`
	DeadLetters *api.DeadLetterSelection `json:"dead_letters"`

	To *struct {
		Origin     bool    `json:"origin"`
		Queue      *string `json:"queue"`
		Exchange   *string `json:"exchange"`
		RoutingKey *string `json:"routing_key"`
	} `json:"to"`
	Copy   bool           `json:"copy"`
	Delete bool           `json:"delete"`
	Force  bool           `json:"force"`
	DryRun bool           `json:"dry_run"`
	Rate   jsonnumber.Int `json:"rate"`
}

// decodeBody reads a body that is one JSON object without unknown fields.
func (q *request) decodeBody(dst any) error {
	text, err := q.readJSONBody()
	if err != nil {
		return err
	}
	d := jsontext.NewDecoder(bytes.NewReader(text), BodyOptions)
	if err := jsonv2.UnmarshalDecode(d, dst, BodyOptions); err != nil {
		if worded, ok := errors.AsType[*httpError](err); ok {
			return worded
		}
		return &httpError{400, "not_json", err.Error()}
	}
	if _, err := d.ReadToken(); !errors.Is(err, io.EOF) {
		return &httpError{400, "not_json", "the body must contain exactly one JSON object"}
	}
	return nil
}

// checkQueueID refuses positions that were read from an earlier queue of the same name. id may be empty.
func checkQueueID(x *meta.Queue, id string) error {
	if id != "" && id != api.QueueID(x) {
		return badRequest("queue '%s' was deleted and declared again after its messages were listed; list them again", x.Name)
	}
	return nil
}

func beginMove(q *request, x *meta.Queue) (any, error) {
	var b moveBody
	if err := q.decodeBody(&b); err != nil {
		return nil, err
	}
	if err := checkQueueID(x, b.QueueID); err != nil {
		return nil, err
	}
	order, err := b.toMoveOrder()
	if err != nil {
		return nil, err
	}
	if order.Queue != "" && !q.visibility().Queue(x.VHost, order.Queue) { // the response is the same whether or not the hidden queue exists
		return nil, badRequest("there is no queue '%s' in vhost '%s' to move messages to", order.Queue, x.VHost)
	}
	if err := q.checkMoveBound(x, order); err != nil {
		return nil, err
	}

	id, err := q.node.Moves.BeginMove(q.ctx, q.caller(), x, order)
	if err != nil {
		return nil, err
	}
	if order.Delete && !order.DryRun {
		q.nameTrash(q.removal.OfMessages(q.node.Metadata.View(), x))
	}
	return object{"id": id}, nil
}

// toMoveOrder validates the request, and converts it to a MoveOrder.
func (b *moveBody) toMoveOrder() (o api.MoveOrder, err error) {
	o = api.MoveOrder{Search: b.Search, DeadLetters: b.DeadLetters, Copy: b.Copy, Delete: b.Delete, Force: b.Force, DryRun: b.DryRun, Rate: int(b.Rate)}
	if o.Header, err = parseHeaderMatch(b.Header); err != nil {
		return o, err
	}
	if b.Messages != nil {
		o.Positions = *b.Messages
	}
	destinations := 0
	if to := b.To; to != nil {
		if o.Origin = to.Origin; to.Origin {
			destinations++
		}
		if to.Queue != nil {
			destinations++
			o.Queue = *to.Queue
		}
		if to.Exchange != nil {
			destinations++
		}
		o.Exchange, o.RoutingKey = to.Exchange, to.RoutingKey
	}
	switch d := b.DeadLetters; {
	case d != nil && (b.Messages != nil || b.Search != ""):
		return o, badRequest("'dead_letters' cannot be combined with 'messages' or 'search'")
	case b.Header != nil && (d != nil || b.Messages != nil):
		return o, badRequest("'header' cannot be combined with 'messages' or 'dead_letters'")
	case d != nil && (d.Origin == "" || len(d.Origin) > shortStringBytesMax || d.Reason == "" || d.FirstPosition == 0 || d.LastPosition < d.FirstPosition):
		return o, badRequest("'dead_letters' needs the 'origin', 'reason', 'first_position' and 'last_position' of a group")
	case d != nil && b.QueueID == "":
		return o, badRequest("'dead_letters' needs the group's 'queue_id' beside it")
	case b.Messages != nil && len(*b.Messages) == 0:
		return o, badRequest("'messages' is empty: omit it to select all messages")
	case len(o.Positions) > movePositionsMax:
		return o, badRequest("'messages' has more than %d positions: use 'search', or omit both to select all messages", movePositionsMax)
	case slices.Contains(o.Positions, 0):
		return o, badRequest("positions start at 1")
	case b.Messages != nil && b.Search != "":
		return o, badRequest("set 'messages' or 'search', not both")
	case len(b.Search) > searchBytesMax:
		return o, badRequest("search has more than %d bytes", searchBytesMax)
	case b.Delete && (b.Copy || destinations > 0):
		return o, badRequest("'delete' cannot be combined with 'to' or 'copy'")
	case !b.Delete && destinations != 1:
		return o, badRequest(`'to' must have exactly one of 'origin', 'queue' and 'exchange', for example {"origin": true}`)
	case o.RoutingKey != nil && o.Exchange == nil:
		return o, badRequest("'routing_key' requires 'exchange'")
	case o.RoutingKey != nil && len(*o.RoutingKey) > 255:
		return o, badRequest("the routing key has more than 255 bytes")
	case b.Rate < 0 || b.Rate > moveRateMax:
		return o, badRequest("'rate' must be from 0 (no limit) to %d messages per second", moveRateMax)
	}
	return o, nil
}

func listMoves(q *request) (any, error) {
	moves := q.node.Moves.Moves(q.ctx)
	slices.SortStableFunc(moves, func(a, b api.Move) int { return int(b.BeganMs - a.BeganMs) })
	for i := range moves {
		redactMove(q, &moves[i])
	}
	if moves == nil {
		moves = []api.Move{}
	}
	return moves, nil
}

// redactMove removes the details that the operator may not see from another user's move.
func redactMove(q *request, m *api.Move) {
	if m.User == q.operator.Name || q.administers(m.VHost) {
		return
	}
	m.User = ""
	if strings.Contains(m.Reason, "'") { // the reason quotes a queue, a user, or a message's key or header
		m.Reason = "only administrators and the user who started the move can see the reason"
	}
	kind, name, _ := strings.Cut(m.To, " ")
	exchange, _, _ := strings.Cut(name, " with key ")
	if kind == "queue" && !q.visibility().Queue(m.VHost, name) || kind == "exchange" && !q.visibility().Exchange(m.VHost, exchange) {
		m.To = "another " + kind
	}
}

func (q *request) moveFromPath() (m api.Move, err error) {
	m, found := q.node.Moves.Move(q.ctx, q.PathValue("id"))
	if !found {
		return m, notFound()
	}
	redactMove(q, &m)
	return m, nil
}

func showMove(q *request) (any, error) {
	m, err := q.moveFromPath()
	return &m, err
}

func cancelMove(q *request, m api.Move) (any, error) {
	if x := q.view.Queue(m.VHost, m.Queue); x != nil {
		if err := q.node.Messages.MayRead(q.ctx, q.operator.User, x); err != nil {
			return nil, err
		}
	}
	if !m.Ended() && !q.node.Moves.CancelMove(q.ctx, m.ID) {
		return nil, &httpError{503, "service_unavailable", "the node that runs the move did not respond; try again"}
	}
	return nil, nil
}
