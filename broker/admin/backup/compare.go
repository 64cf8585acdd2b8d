package backup

import (
	"context"
	"errors"

	"warren/broker/peer"
	"warren/fsm/fork"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

const (
	// comparedMax limits the messages in one request.
	comparedMax = 4096
	// endsMax limits the ends in one response.
	endsMax = 1024
)

// Holds reports for each message whether it is still in its queue or stream.
func Holds(ctx context.Context, peers *peer.Peers, m Metadata, view func() *meta.View, messages []fork.Message) (held []bool, _ error) {
	before, err := m.Located(ctx)
	if err != nil {
		return nil, err
	}
	for len(messages) > 0 {
		first, n := messages[0], 1
		for n < min(len(messages), comparedMax) && messages[n].Queue == first.Queue && messages[n].StagedIn == first.StagedIn {
			n++
		}
		answers, err := askHolder(ctx, peers, view, messages[:n])
		if err != nil {
			return nil, err
		}
		after, err := m.Located(ctx)
		if err != nil {
			return nil, err
		}
		q := after.View().QueueByID(first.Queue)
		if q == nil || q.Arrived <= before.View().Index() { // otherwise its former group may have answered
			held, messages = append(held, answers...), messages[n:]
		}
		before = after
	}
	return held, nil
}

// askHolder compares messages of one queue.
func askHolder(ctx context.Context, peers *peer.Peers, view func() *meta.View, messages []fork.Message) ([]bool, error) {
	held := make([]bool, len(messages))
	initial, exists := holderOf(view(), messages[0])
	if !exists {
		return held, nil // a group may still have the messages of a deleted queue
	}
	group := func() mq.GroupID {
		if g, ok := holderOf(view(), messages[0]); ok {
			return g
		}
		return initial
	}
	request := fork.AppendMessages([]byte{opCompare}, messages)
	response, err := peers.CallLeaderOf(ctx, peer.CallBackup, group, func(mq.IncarnationID) []byte { return request }, nil)
	if err != nil {
		return nil, err
	}
	p := fields.Read(response)
	for i := range held {
		held[i] = p.Bool()
	}
	return held, p.Done()
}

func holderOf(v *meta.View, m fork.Message) (_ mq.GroupID, exists bool) {
	if m.Queue.IsTransactionQueue() {
		return m.StagedIn, v.Group(m.StagedIn) != nil
	}
	q := v.QueueByID(m.Queue)
	if q == nil || isTransient(q.Group) {
		return 0, false
	}
	return q.Group, true
}

func (s *Server) serveCompare(req peer.Request, g mq.GroupID, p *fields.Reader) {
	messages, err := fork.ParseMessages(p.Rest())
	if err != nil || len(messages) == 0 {
		req.Fail(peer.ErrFrame)
		return
	}
	go s.respondAsLeader(req, g, func(group Group) (response []byte, _ error) { // may block on disk I/O
		ctx, cancel := context.WithTimeout(context.Background(), captureTimeout)
		defer cancel()
		held, err := group.Holds(ctx, messages)
		for _, isHeld := range held {
			response = fields.AppendBool(response, isHeld)
		}
		return response, err
	})
}

// Ends returns the ends of the queues in a group that the promotion with a fence has not activated yet.
func Ends(ctx context.Context, peers *peer.Peers, g mq.GroupID, fence uint64) (ends []fork.End, _ error) {
	for from := mq.QueueID(0); ; from = ends[len(ends)-1].Queue + 1 {
		request := fields.AppendUint(fields.AppendUint([]byte{opEnds}, fence), uint64(from))
		response, err := peers.CallLeader(ctx, peer.CallBackup, g, request)
		if err != nil {
			return nil, err
		}
		p, known := fields.Read(response), len(ends)
		for p.More() {
			ends = append(ends, fork.ReadEnd(&p))
		}
		if p.Err() != nil || len(ends)-known < endsMax {
			return ends, p.Err()
		}
	}
}

func (s *Server) serveEnds(req peer.Request, g mq.GroupID, p *fields.Reader) {
	fence, from := p.Uint(), mq.QueueID(p.Uint())
	if p.Err() != nil {
		req.Fail(peer.ErrFrame)
		return
	}
	s.respondAsLeader(req, g, func(group Group) (response []byte, _ error) {
		ends, err := group.Ends(fence, from, endsMax)
		for _, e := range ends {
			response = e.AppendTo(response)
		}
		return response, err
	})
}

func (s *Server) respondAsLeader(req peer.Request, g mq.GroupID, work func(Group) ([]byte, error)) {
	group := s.group(g)
	if group == nil {
		req.NotLeader()
		return
	}
	switch response, err := work(group); {
	case errors.Is(err, ErrNotLeader):
		req.NotLeader()
	case err != nil:
		req.Fail(err)
	default:
		req.OK(response)
	}
}
