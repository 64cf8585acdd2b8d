package backup

import (
	"context"

	"warren/broker/peer"
	"warren/fsm/fork"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// Inventory asks leaders what their queues have, so that a restore neither doubles nor drops messages. Leaders answer
// from meta.LevelCheckedRestore on.
type Inventory struct {
	Peers *peer.Peers
	View  func() *meta.View
}

// RestoredUpTo returns the last position that a queue has received from the source of a restore, or 0.
func (in Inventory) RestoredUpTo(ctx context.Context, q *meta.Queue, sourceID uint64) (mq.Seq, error) {
	p, err := in.ask(ctx, q, opRestored, sourceID)
	if err != nil {
		return 0, err
	}

	last := mq.Seq(p.Uint())
	return last, p.Done()
}

// ListUndone lists some of the undone messages of a queue, from a seq on.
func (in Inventory) ListUndone(ctx context.Context, q *meta.Queue, from mq.Seq) (page fork.UndonePage, _ error) {
	p, err := in.ask(ctx, q, opUndone, uint64(from))
	if err != nil {
		return page, err
	}

	page.Next = mq.Seq(p.Uint())
	for p.More() {
		page.Digests = append(page.Digests, p.Uint())
	}
	return page, p.Err()
}

func (in Inventory) ask(ctx context.Context, q *meta.Queue, op byte, argument uint64) (fields.Reader, error) {
	group := func() mq.GroupID {
		if current := in.View().QueueByID(q.ID); current != nil {
			return current.Group
		}
		return q.Group
	}

	request := fields.AppendUint(fields.AppendUint([]byte{op}, uint64(q.ID)), argument)
	response, err := in.Peers.CallLeaderOf(ctx, peer.CallBackup, group, func(mq.IncarnationID) []byte { return request }, nil)
	return fields.Read(response), err
}

func (s *Server) serveInventory(req peer.Request, op byte, g mq.GroupID, p *fields.Reader) {
	id, argument := mq.QueueID(p.Uint()), p.Uint()
	if p.Done() != nil {
		req.Fail(peer.ErrFrame)
		return
	}

	go s.respondAsLeader(req, g, func(group Group) ([]byte, error) { // may block on disk I/O
		if op == opRestored {
			last, err := group.RestoredUpTo(id, argument)
			return fields.AppendUint(nil, uint64(last)), err
		}

		page, err := group.ListUndone(id, mq.Seq(argument))
		response := fields.AppendUint(nil, uint64(page.Next))
		for _, digest := range page.Digests {
			response = fields.AppendUint(response, digest)
		}
		return response, err
	})
}
