package node

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"warren/broker/browse"
	"warren/broker/move"
	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// Browse shows messages of a queue, and changes nothing for its consumers.
func (n *Node) Browse(ctx context.Context, q *meta.Queue, ask api.Browse) (api.Browsed, error) {
	found, err := n.broker.Browse(ctx, q, browse.Question{
		From: mq.Seq(ask.From), Newest: ask.Newest, Skip: ask.Skip, Count: uint64(ask.Count), BodyBytes: uint64(ask.BodyBytes), Search: ask.Search,
		ByDue: ask.ByDue,
	})
	out := api.Browsed{Items: make([]api.Message, len(found.Messages)), Scanned: found.Scanned}
	if err != nil {
		return out, err
	}
	for i := range found.Messages {
		m := &found.Messages[i]
		out.Items[i] = api.Message{
			Position: uint64(m.Seq), Redelivered: m.Redelivered, State: m.State.String(), Deliveries: m.Deliveries, PayloadBytes: m.BodyBytes,
			DueMs: m.DueMs,
		}
		out.Items[i].Show(m.Content)
	}
	if found.Next != 0 {
		next := uint64(found.Next)
		out.Next = &next
	}
	return out, nil
}

// MayRead refuses a user who may not take messages from a queue.
func (n *Node) MayRead(ctx context.Context, user mq.User, q *meta.Queue) error {
	c, err := n.Current(ctx)
	if err != nil {
		return err
	}
	return n.broker.Operator().Access(user, q.VHost).Read(c, topology.QueueResource, q.Name)
}

// BeginMove begins to move messages of a queue. This node carries it out.
func (n *Node) BeginMove(ctx context.Context, q *meta.Queue, want api.MoveOrder) (id string, err error) {
	c, err := n.Current(ctx)
	if err != nil {
		return "", err
	}
	var access *topology.Access // nil refuses nothing
	if want.User.Name != "" {
		access = n.broker.Operator().Access(want.User, q.VHost)
		if err := access.Read(c, topology.QueueResource, q.Name); err != nil {
			return "", err
		}
	}
	o := move.Order{Queue: q, Search: want.Search, Origin: want.Origin, Copy: want.Copy, Delete: want.Delete, Rate: want.Rate}
	for _, at := range want.Positions {
		o.Seqs = append(o.Seqs, mq.Seq(at))
	}
	if !want.Delete {
		if err := destine(c, access, &want, &o); err != nil {
			return "", err
		}
	}
	number, err := n.broker.Mover().Begin(&o)
	if err != nil {
		return "", err
	}
	n.slog.Info("moving messages", "vhost", q.VHost, "queue", q.Name, "to", destination(&o), "move", number)
	return n.moveID(number), nil
}

// destine checks where messages are to go: that it is there, and that the operator could
// publish them there.
func destine(c meta.Current, access *topology.Access, want *api.MoveOrder, o *move.Order) error {
	v, exchange := c.View(), ""
	switch {
	case want.Exchange != nil:
		exchange = *want.Exchange
		o.To = browse.Destination{Exchange: exchange, OwnKey: want.RoutingKey == nil}
		if want.RoutingKey != nil {
			o.To.Key = *want.RoutingKey
		}
	case !want.Origin:
		o.To = browse.Destination{Queue: want.Queue}
		if v.Queue(o.Queue.VHost, want.Queue) == nil {
			return mq.Errorf(mq.PreconditionFailed, "there is no queue '%s' in vhost '%s' to move messages to", want.Queue, o.Queue.VHost)
		}
	}
	x := v.Exchange(o.Queue.VHost, exchange)
	switch {
	case x == nil:
		return mq.Errorf(mq.PreconditionFailed, "there is no exchange '%s' in vhost '%s' to move messages to", exchange, o.Queue.VHost)
	case x.Internal:
		return mq.Errorf(mq.AccessRefused, "cannot publish to internal exchange '%s' in vhost '%s'", exchange, o.Queue.VHost)
	case access == nil:
		return nil
	}
	if err := access.AllowPublish(v, exchange); err != nil || x.Type != "topic" {
		return err
	}
	if !o.To.OwnKey {
		return access.AllowTopic(v, "write", exchange, o.To.Key)
	}
	o.MayPublish = func(key string) error { return access.AllowTopic(v, "write", exchange, key) }
	return nil
}

// destination says where messages go.
func destination(o *move.Order) string {
	switch {
	case o.Delete:
		return "deleted"
	case o.Origin:
		return "where they died"
	case o.To.Queue != "":
		return "queue " + o.To.Queue
	case o.To.OwnKey:
		return "exchange " + o.To.Exchange
	}
	return fmt.Sprintf("exchange %s with key %s", o.To.Exchange, o.To.Key)
}

// moveID names a move in the cluster. Runs are numbered for good, so a move can be told
// from those of other nodes, and of earlier runs of this one.
func (n *Node) moveID(number uint64) string {
	run, _ := n.View().Run(mq.NodeID(n.cluster.ID()))
	return fmt.Sprintf("%d-%d", run, number)
}

// Moves are those that nodes work at, or have ended of late.
func (n *Node) Moves(ctx context.Context) []api.Move {
	return everywhere(ctx, n, callMoves, listRequest{}, n.moves())
}

func (n *Node) moves() (all []api.Move) {
	for _, p := range n.broker.Mover().All() {
		m := api.Move{
			ID: n.moveID(p.Number), VHost: p.Order.Queue.VHost, Queue: p.Order.Queue.Name, Node: n.cfg.Name, To: destination(p.Order), State: string(p.State),
			Moved: p.Moved, Total: p.Total, Failed: p.Stayed, Taken: p.Taken, Reason: p.Reason, BeganMs: p.Began.UnixMilli(),
		}
		if m.Ended() {
			m.EndedMs = p.Ended.UnixMilli()
		}
		if p.Waits != "" {
			m.Reason = "waits like publishers: " + p.Waits
		}
		all = append(all, m)
	}
	return all
}

func (n *Node) onMoves(_ context.Context, _ string, req []byte) ([]byte, error) {
	var ask listRequest
	if err := json.Unmarshal(req, &ask); err != nil {
		return nil, fmt.Errorf("%w: %w", errMalformed, err)
	}
	return answerList(n.moves(), ask)
}

// Move is one of Moves. Of a node that has ended nobody knows more than that.
func (n *Node) Move(ctx context.Context, id string) (m api.Move, known bool) {
	for _, m := range n.Moves(ctx) {
		if m.ID == id {
			return m, true
		}
	}
	run, number, ok := parseMoveID(id)
	if !ok || number == 0 || run == 0 || uint64(run) > n.View().Index() {
		return m, false
	}
	m = api.Move{ID: id, State: string(move.Failed), Reason: "the node that moved these messages has ended: what was not moved is still in its queue"}
	if node, running := n.View().RunNode(run); running {
		if mq.NodeID(n.cluster.ID()) == node {
			return m, false // forgotten, or never begun
		}
		m.Reason = "the node that moves these messages does not answer: what was not moved is still in its queue"
	}
	return m, true
}

func parseMoveID(id string) (run mq.RunID, number uint64, ok bool) {
	first, last, _ := strings.Cut(id, "-")
	r, err := strconv.ParseUint(first, 10, 64)
	if err != nil {
		return 0, 0, false
	}
	number, err = strconv.ParseUint(last, 10, 64)
	return mq.RunID(r), number, err == nil
}

// CancelMove ends a move after the messages that it is at, wherever it runs. False means
// that there is none, or that its node did not answer.
func (n *Node) CancelMove(ctx context.Context, id string) bool {
	run, number, ok := parseMoveID(id)
	if !ok {
		return false
	}
	node, running := n.View().RunNode(run)
	if !running {
		return false
	}
	if node == mq.NodeID(n.cluster.ID()) {
		return n.broker.Mover().Cancel(number)
	}
	var done bool
	if err := n.ask(ctx, string(node), callCancelMove, number, &done); err != nil {
		n.slog.Warn("move not cancelled", "move", id, "node", node, "err", err)
	}
	return done
}

func (n *Node) onCancelMove(_ context.Context, _ string, req []byte) ([]byte, error) {
	var number uint64
	if err := json.Unmarshal(req, &number); err != nil {
		return nil, fmt.Errorf("%w: %w", errMalformed, err)
	}
	return json.Marshal(n.broker.Mover().Cancel(number))
}
