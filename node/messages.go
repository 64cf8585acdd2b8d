package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"warren/broker/browse"
	"warren/broker/move"
	"warren/broker/permit"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/role"
	"warren/mq"
)

// Login is the Guard's login for operators. Their moves outlast the request, so the login can be
// repeated unless the metadata alone show whether the user still exists. AMQP uses the Guard itself,
// and keeps no password.
func (l *logins) Login(ctx context.Context, c mq.Credentials) (mq.User, error) {
	user, err := l.Guard.Login(ctx, c)
	if err == nil && (user.Rights != nil || user.Hash == "") {
		user.Relogin = func(ctx context.Context) (mq.User, error) { return l.Guard.Login(ctx, c) }
	}
	return user, err
}

// permit returns the rights of a caller in a vhost.
func (n *Node) permit(by api.Caller, vhost string) *permit.Permit {
	h := permit.Holder{User: by.User, VHost: vhost, HasRole: role.Enters}
	if by.Command {
		h.Unrestricted, h.Local, h.HasRole = true, by.Local(), func(u *mq.User) bool { return u.Has("administrator") }
	}
	return permit.New(n.broker.Operator(), h)
}

// allow runs the checks of a single request. An administrator's command needs none, and so it can
// read without a majority.
func (n *Node) allow(ctx context.Context, by api.Caller, vhost string, check func(*permit.Grant) error) error {
	if by.Command && by.User.Has("administrator") {
		return nil
	}
	g, err := n.permit(by, vhost).Check(ctx)
	if err != nil {
		return err
	}
	return check(g)
}

// Browse shows messages of a queue, and changes nothing for its consumers.
func (n *Node) Browse(ctx context.Context, by api.Caller, q *meta.Queue, ask api.Browse) (api.Browsed, error) {
	if err := n.allow(ctx, by, q.VHost, func(g *permit.Grant) error { return g.Take(ctx, q) }); err != nil {
		return api.Browsed{}, err
	}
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
	return n.allow(ctx, api.Caller{User: user}, q.VHost, func(g *permit.Grant) error { return g.Take(ctx, q) })
}

// ListDelayed returns the messages of a delayed exchange that are due next.
func (n *Node) ListDelayed(ctx context.Context, by api.Caller, x *meta.Exchange) (all []api.Delayed, err error) {
	if err := n.allow(ctx, by, x.VHost, func(g *permit.Grant) error { return g.TakeKept(x.Name) }); err != nil {
		return nil, err
	}
	next, err := n.broker.NextDue(ctx, x.VHost, x.Name)
	for _, d := range next {
		all = append(all, api.Delayed{Position: uint64(d.Seq), DueMs: d.DueMs, RoutingKey: d.RoutingKey, PayloadBytes: d.BodyBytes})
	}
	return all, err
}

// EndDelay cancels a message that waits in a delayed exchange, or sends it now. It reports whether
// the message was still there. The permission to read an exchange lets every consumer bind to it, so
// cancelling needs the one to write, too.
func (n *Node) EndDelay(ctx context.Context, by api.Caller, x *meta.Exchange, position uint64, send bool) (bool, error) {
	write, take := (*permit.Grant).Write, n.broker.CancelDelayed
	if send {
		write, take = (*permit.Grant).PublishTo, n.broker.SendDelayed
	}
	if err := n.allow(ctx, by, x.VHost, func(g *permit.Grant) error { return cmp.Or(g.TakeKept(x.Name), write(g, x.Name)) }); err != nil {
		return false, err
	}
	return take(ctx, x.VHost, x.Name, mq.Seq(position))
}

// BeginMove begins to move messages of a queue. This node carries it out, for as long as the caller
// has the rights.
func (n *Node) BeginMove(ctx context.Context, by api.Caller, q *meta.Queue, want api.MoveOrder) (id string, err error) {
	o := move.Order{
		Queue: q, Search: want.Search, Origin: want.Origin, Copy: want.Copy, Delete: want.Delete, Rate: want.Rate,
		Permit: n.permit(by, q.VHost), By: by.User.Name,
	}
	for _, at := range want.Positions {
		o.Seqs = append(o.Seqs, mq.Seq(at))
	}
	switch {
	case want.Delete || want.Origin:
	case want.Exchange != nil && want.RoutingKey != nil:
		o.To = browse.Destination{Exchange: *want.Exchange, Key: *want.RoutingKey}
	case want.Exchange != nil:
		o.To = browse.Destination{Exchange: *want.Exchange, OwnKey: true}
	case want.Queue == "":
		return "", mq.Errorf(mq.PreconditionFailed, "there is no queue '' in vhost '%s' to move messages to", q.VHost)
	default:
		o.To = browse.Destination{Queue: want.Queue}
	}
	if len(o.To.Exchange) > 255 {
		return "", mq.Errorf(mq.PreconditionFailed, "the name of an exchange has at most 255 bytes")
	}
	if _, err := o.Check(ctx); err != nil {
		return "", err
	}
	author, _ := mq.AuthorOf(ctx)
	o.Refused = func(refusal *mq.Error) {
		e, _ := refusal.Refusal("move", author, q.VHost)
		n.Note(e)
	}
	number, err := n.broker.Mover().Begin(&o)
	if err != nil {
		return "", err
	}
	n.slog.Info("moving messages", "vhost", q.VHost, "queue", q.Name, "to", destination(&o), "move", number)
	return n.moveID(number), nil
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
		if q := p.Order.Queue; n.View().VHostIsNewer(q.VHost, q.ID) {
			continue // the users of the new vhost must not see the queues of the deleted one
		}
		m := api.Move{
			ID: n.moveID(p.Number), VHost: p.Order.Queue.VHost, Queue: p.Order.Queue.Name, User: p.Order.By, Node: n.cfg.Name, To: destination(p.Order), State: string(p.State),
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
	run, number, ok := parseMoveID(id)
	if !ok || number == 0 || run == 0 || uint64(run) > n.View().Index() {
		return m, false
	}
	node, running := n.View().RunNode(run)
	all := n.moves()
	var err error
	switch {
	case !running:
		all = n.Moves(ctx) // the View may be older than the run
	case node != mq.NodeID(n.cluster.ID()):
		all, err = pagesOf[api.Move](ctx, n, string(node), callMoves, listRequest{})
	}
	if at := slices.IndexFunc(all, func(m api.Move) bool { return m.ID == id }); at >= 0 {
		return all[at], true
	}
	m = api.Move{ID: id, State: string(move.Failed), Reason: "the node that moved these messages has ended: what was not moved is still in its queue"}
	if err != nil {
		m.Reason = "the node that moves these messages does not answer: what was not moved is still in its queue"
	}
	// A node that answers has forgotten the move or never begun it. That looks like a move which the caller may not see.
	return m, !running || err != nil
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
