package admin

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"warren/broker"
	"warren/broker/admin/move"
	"warren/broker/browse"
	"warren/cluster/rpc"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/management/api"
	"warren/mq"
	"warren/node/peers"
)

var (
	listMoves  = peers.List[api.Move](peers.Moves)
	cancelMove = remote.JSON[uint64, bool](peers.CancelMove)
)

// Mover starts message moves on this node, and lists and cancels those of all nodes.
type Mover struct {
	ID     mq.NodeID
	Name   string
	Broker *broker.Broker
	Peers  peers.Network
	Audit  func(mq.Event)
	Log    *slog.Logger
}

// HandlePeers registers the handlers for other nodes' requests.
func (mv *Mover) HandlePeers() {
	listMoves.Handle(mv.Peers, func(context.Context, peers.Filter) []api.Move { return mv.localMoves() })
	cancelMove.Handle(mv.Peers, func(_ context.Context, _ string, number uint64) (bool, error) {
		return mv.Broker.Mover().Cancel(number), nil
	})
}

// BeginMove starts to move messages out of a queue. The move runs on this node for as long as the caller
// keeps the required permissions.
func (mv *Mover) BeginMove(ctx context.Context, caller api.Caller, q *meta.Queue, req api.MoveOrder) (id string, err error) {
	o := move.Order{
		Queue: q, Search: req.Search, Header: req.Header, Origin: req.Origin, Copy: req.Copy, Delete: req.Delete, Force: req.Force, DryRun: req.DryRun,
		Permit: newPermit(mv.Broker, caller, q.VHost), By: caller.User.Name, Disposal: mq.DisposalOf(ctx),
	}
	if !req.DryRun {
		o.Rate = req.Rate
	}
	for _, position := range req.Positions {
		o.Seqs = append(o.Seqs, mq.Seq(position))
	}
	if d := req.DeadLetters; d != nil {
		cause := browse.Cause{Origin: d.Origin, Reason: d.Reason}
		o.DeadLetters, o.Expected = &browse.DeadLetters{Cause: cause, First: mq.Seq(d.FirstPosition), Last: mq.Seq(d.LastPosition)}, d.Count
	}
	switch {
	case req.Delete || req.Origin:
	case req.Exchange != nil && req.RoutingKey != nil:
		o.To = browse.Destination{Exchange: *req.Exchange, Key: *req.RoutingKey}
	case req.Exchange != nil:
		o.To = browse.Destination{Exchange: *req.Exchange, OwnKey: true}
	case req.Queue == "":
		return "", mq.Errorf(mq.PreconditionFailed, "there is no queue '' in vhost '%s' to move messages to", q.VHost)
	default:
		o.To = browse.Destination{Queue: req.Queue}
	}
	if len(o.To.Exchange) > 255 {
		return "", mq.Errorf(mq.PreconditionFailed, "exchange names are limited to 255 bytes")
	}
	if _, err := o.Check(ctx); err != nil {
		return "", err
	}
	author, _ := mq.AuthorOf(ctx)
	o.Refused = func(refusal *mq.Error) {
		e, _ := refusal.Refusal("move", author, q.VHost)
		mv.Audit(e)
	}
	number, err := mv.Broker.Mover().Begin(&o)
	if err != nil {
		return "", err
	}
	if !o.DryRun {
		mv.Log.Info("moving messages", "vhost", q.VHost, "queue", q.Name, "to", describeDestination(&o), "move", number)
	}
	return mv.moveID(number), nil
}

func describeDestination(o *move.Order) string {
	switch {
	case o.Delete:
		return "deleted"
	case o.Origin && o.DeadLetters != nil:
		return "queue " + o.DeadLetters.Origin
	case o.Origin:
		return "their original queues"
	case o.To.Queue != "":
		return "queue " + o.To.Queue
	case o.To.OwnKey:
		return "exchange " + o.To.Exchange
	}
	return fmt.Sprintf("exchange %s with key %s", o.To.Exchange, o.To.Key)
}

// moveID returns a move's cluster-wide ID. It is unique because incarnation IDs are never reused.
func (mv *Mover) moveID(number uint64) string {
	incarnation, _ := mv.Broker.View().Incarnation(mv.ID)
	return fmt.Sprintf("%d-%d", incarnation, number)
}

// Moves returns the running and recent moves of all nodes that respond, except dry runs that have ended.
func (mv *Mover) Moves(ctx context.Context) []api.Move {
	return slices.DeleteFunc(mv.allMoves(ctx), func(m api.Move) bool { return m.DryRun && m.Ended() })
}

func (mv *Mover) allMoves(ctx context.Context) []api.Move {
	return listMoves.AppendAll(ctx, mv.Peers, mv.localMoves(), peers.Filter{})
}

func (mv *Mover) localMoves() (moves []api.Move) {
	for _, p := range mv.Broker.Mover().All() {
		if q := p.Order.Queue; mv.Broker.View().VHostIsNewer(q.VHost, q.ID) {
			continue // the vhost was recreated, and its users must not see the old vhost's queues
		}
		m := api.Move{
			ID: mv.moveID(p.Number), VHost: p.Order.Queue.VHost, Queue: p.Order.Queue.Name, User: p.Order.By, Node: mv.Name, To: describeDestination(p.Order), State: string(p.State),
			Moved: p.Moved, Total: p.Total, Failed: p.Stayed, Taken: p.Taken, Reason: p.Reason, BeganMs: p.Began.UnixMilli(), Copy: p.Order.Copy,
			DryRun: p.Order.DryRun,
		}
		if m.Ended() {
			m.EndedMs = p.Ended.UnixMilli()
		}
		if p.Waits != "" {
			m.Reason = "blocked by a resource alarm: " + p.Waits
		}
		moves = append(moves, m)
	}
	return moves
}

// Move returns the move with the given ID. If the node that ran the move has stopped or does not respond,
// Move returns a failed move with only the ID and that reason.
func (mv *Mover) Move(ctx context.Context, id string) (m api.Move, known bool) {
	incarnation, number, ok := parseMoveID(id)
	if !ok || number == 0 || incarnation == 0 || uint64(incarnation) > mv.Broker.View().Index() {
		return m, false
	}
	node, running := mv.Broker.View().IncarnationNode(incarnation)
	moves := mv.localMoves()
	var err error
	switch {
	case !running:
		moves = mv.allMoves(ctx) // the View may be older than the incarnation
	case node != mv.ID:
		moves, err = listMoves.Fetch(ctx, mv.Peers, string(node), peers.Filter{})
	}
	if i := slices.IndexFunc(moves, func(m api.Move) bool { return m.ID == id }); i >= 0 {
		return moves[i], true
	}
	m = api.Move{ID: id, State: string(move.Failed), Reason: "the node that was moving these messages has stopped: the remaining messages are still in the source queue"}
	if err != nil {
		m.Reason = "the node that is moving these messages does not respond: the remaining messages are still in the source queue"
	}
	// If the node responded without the move, it has discarded the move or never started it. The move is then
	// reported as unknown, like a move that the caller may not see.
	return m, !running || err != nil
}

func parseMoveID(id string) (incarnation mq.IncarnationID, number uint64, ok bool) {
	incarnationText, numberText, _ := strings.Cut(id, "-")
	r, err := strconv.ParseUint(incarnationText, 10, 64)
	if err != nil {
		return 0, 0, false
	}
	number, err = strconv.ParseUint(numberText, 10, 64)
	return mq.IncarnationID(r), number, err == nil
}

// CancelMove stops a move on any node after its current batch. It returns false if there is no such move or
// its node did not respond.
func (mv *Mover) CancelMove(ctx context.Context, id string) bool {
	incarnation, number, ok := parseMoveID(id)
	if !ok {
		return false
	}
	node, running := mv.Broker.View().IncarnationNode(incarnation)
	if !running {
		return false
	}
	if node == mv.ID {
		return mv.Broker.Mover().Cancel(number)
	}
	canceled, err := cancelMove.Send(ctx, rpc.To(mv.Peers, string(node)), number)
	if err != nil {
		mv.Log.Warn("failed to cancel a message move", "move", id, "node", node, "err", err)
	}
	return canceled
}
