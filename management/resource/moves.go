package resource

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"

	"warren/management/api"
)

const (
	moveNamedMax = 100_000 // messages that a request may name
	moveRateMax  = 1_000_000
)

func moves() []route {
	return []route{
		{"POST /api/warren/queues/{vhost}/{queue}/moves", operators, beginMove},
		{"GET /api/warren/moves", operators, listMoves},
		{"GET /api/warren/moves/{id}", operators, oneMove},
		{"DELETE /api/warren/moves/{id}", operators, cancelMove},
	}
}

// moveBody is what a request for a move says.
type moveBody struct {
	Messages *[]uint64 `json:"messages"`
	Search   string    `json:"search"`
	To       *struct {
		Origin     bool    `json:"origin"`
		Queue      *string `json:"queue"`
		Exchange   *string `json:"exchange"`
		RoutingKey *string `json:"routing_key"`
	} `json:"to"`
	Copy   bool `json:"copy"`
	Delete bool `json:"delete"`
	Rate   int  `json:"rate"`
}

func beginMove(q *request) (any, error) {
	x, err := q.queue()
	if err != nil {
		return nil, err
	}
	text, err := q.text()
	if err != nil {
		return nil, err
	}
	var b moveBody
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&b); err != nil {
		return nil, &problem{400, "not_json", err.Error()}
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, &problem{400, "not_json", "there is more than one object"}
	}
	order, err := b.order()
	if err != nil {
		return nil, err
	}
	if order.Queue != "" && !q.sight().Queue(x.VHost, order.Queue) { // whether or not it exists
		return nil, badRequest("there is no queue '%s' in vhost '%s' to move messages to", order.Queue, x.VHost)
	}
	id, err := q.node.BeginMove(q.ctx, q.caller(), x, order)
	if err != nil {
		return nil, err
	}
	return object{"id": id}, nil
}

// order checks that a request makes sense.
func (b *moveBody) order() (o api.MoveOrder, err error) {
	o = api.MoveOrder{Search: b.Search, Copy: b.Copy, Delete: b.Delete, Rate: b.Rate}
	if b.Messages != nil {
		o.Positions = *b.Messages
	}
	places := 0
	if to := b.To; to != nil {
		if o.Origin = to.Origin; to.Origin {
			places++
		}
		if to.Queue != nil {
			places++
			o.Queue = *to.Queue
		}
		if to.Exchange != nil {
			places++
		}
		o.Exchange, o.RoutingKey = to.Exchange, to.RoutingKey
	}
	switch {
	case b.Messages != nil && len(*b.Messages) == 0:
		return o, badRequest("messages names none: leave it out for all")
	case len(o.Positions) > moveNamedMax:
		return o, badRequest("messages names more than %d: search, or move all", moveNamedMax)
	case slices.Contains(o.Positions, 0):
		return o, badRequest("positions count from 1")
	case b.Messages != nil && b.Search != "":
		return o, badRequest("give messages or search, not both")
	case len(b.Search) > searchBytesMax:
		return o, badRequest("search has more than %d bytes", searchBytesMax)
	case b.Delete && (b.Copy || places > 0):
		return o, badRequest("what is deleted goes nowhere: leave out to and copy")
	case !b.Delete && places != 1:
		return o, badRequest(`to must have one of origin, queue and exchange: {"origin": true}`)
	case o.RoutingKey != nil && o.Exchange == nil:
		return o, badRequest("a routing_key goes with an exchange")
	case o.RoutingKey != nil && len(*o.RoutingKey) > 255:
		return o, badRequest("the routing key has more than 255 bytes")
	case b.Rate < 0 || b.Rate > moveRateMax:
		return o, badRequest("rate is messages a second, from 0 (as many as can be) to %d", moveRateMax)
	}
	return o, nil
}

func listMoves(q *request) (any, error) {
	all := q.node.Moves(q.ctx)
	slices.SortStableFunc(all, func(a, b api.Move) int { return int(b.BeganMs - a.BeganMs) })
	for i := range all {
		q.redactMove(&all[i])
	}
	if all == nil {
		all = []api.Move{}
	}
	return all, nil
}

// redactMove removes from another user's move what the operator may not see. It works on the texts,
// which are all that older nodes send.
func (q *request) redactMove(m *api.Move) {
	if m.User == q.who.Name || q.administers(m.VHost) {
		return
	}
	m.User = ""
	if strings.Contains(m.Reason, "'") { // it quotes a queue, a user, or a key or header of a message
		m.Reason = "the reason is shown to the user who began the move, and to administrators"
	}
	kind, name, _ := strings.Cut(m.To, " ")
	exchange, _, _ := strings.Cut(name, " with key ")
	if kind == "queue" && !q.sight().Queue(m.VHost, name) || kind == "exchange" && !q.sight().Exchange(m.VHost, exchange) {
		m.To = "another " + kind
	}
}

// move is the one that the path names.
func (q *request) move() (m api.Move, err error) {
	m, known := q.node.Move(q.ctx, q.PathValue("id"))
	if !known {
		return m, notFound()
	}
	q.redactMove(&m)
	return m, nil
}

func oneMove(q *request) (any, error) {
	m, err := q.move()
	return &m, err
}

func cancelMove(q *request) (any, error) {
	m, err := q.move()
	if err != nil {
		return nil, err
	}
	if x := q.view.Queue(m.VHost, m.Queue); x != nil {
		if err := q.node.MayRead(q.ctx, q.who.User, x); err != nil {
			return nil, err
		}
	}
	if !m.Ended() && !q.node.CancelMove(q.ctx, m.ID) {
		return nil, &problem{503, "service_unavailable", "the node that moves these messages did not answer"}
	}
	return nil, nil
}
