package peer

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

const (
	// maxConcurrentPieces is how many pieces are on their way from one node at most:
	// what another frame of that node can be behind.
	maxConcurrentPieces = 2
	// PieceWait is how long a piece may take.
	PieceWait = 30 * time.Second
	// maxBorrowedBytes is the longest body that a node may announce.
	maxBorrowedBytes = queue.BodyBytesMax
)

// Body is a message whose body another node, or this one, lends.
type Body struct {
	Lender    mq.NodeID
	Number    uint64
	Head      mq.Content // all before the body
	BodyBytes int
}

// Size is how long the whole message is.
func (m *Body) Size() int { return len(m.Head) + m.BodyBytes }

// ReadBody reads what Append wrote.
func ReadBody(lender mq.NodeID, p *fields.Reader) *Body {
	head, valid := mq.ParseContent(p.Bytes())
	n, number := p.Uint(), p.Uint()
	if !valid || p.Err() != nil || n > maxBorrowedBytes || len(head.Body()) > 0 {
		p.Fail()
		return nil
	}
	return &Body{lender, number, head, int(n)}
}

// fetchLimiter bounds what is fetched from each node at once.
type fetchLimiter struct {
	mu         sync.Mutex
	semaphores map[mq.NodeID]chan struct{} // cap maxConcurrentPieces: full while so many are on their way
}

func newFetchLimiter() *fetchLimiter { return &fetchLimiter{semaphores: map[mq.NodeID]chan struct{}{}} }

func (f *fetchLimiter) semaphoreFor(lender mq.NodeID) chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.semaphores[lender] == nil {
		f.semaphores[lender] = make(chan struct{}, maxConcurrentPieces)
	}
	return f.semaphores[lender]
}

// Release tells the lender that its body is not needed any more. It may be said
// twice; a lender that is not reached has forgotten the loan.
func (ps *Peers) Release(m *Body) {
	if m.Lender == ps.Self() {
		ps.Lent.Release(m.Lender, m.Number)
		return
	}
	ps.Send(m.Lender, fields.AppendUint([]byte{FrameBodyRelease}, m.Number))
}

// Released hears that a borrower is done.
func (ps *Peers) Released(from mq.NodeID, p *fields.Reader) {
	if number := p.Uint(); p.Err() == nil {
		ps.Lent.Release(from, number)
	}
}

// Own is a message that this node has lent to itself: as it is stored, without
// a copy, unless its head has been changed.
func (ps *Peers) Own(m *Body) (c mq.Content, ok bool) {
	if m.Lender != ps.Self() {
		return nil, false
	}
	c, err := ps.Lent.content(m.Lender, m.Number)
	if err != nil || !bytes.Equal(c.Head(), m.Head) {
		return nil, false
	}
	ps.Release(m)
	return c, true
}

// Fetch is the whole of a borrowed message. The loan is over afterwards.
func (ps *Peers) Fetch(ctx context.Context, m *Body) (mq.Content, error) {
	defer ps.Release(m)
	if c, ok := ps.Own(m); ok {
		return c, nil
	}
	if m.Lender == ps.Self() {
		c, err := ps.Lent.content(m.Lender, m.Number)
		if err != nil {
			return nil, err
		}
		return mq.Joined(m.Size(), m.Head, c.Body()), nil
	}
	out := make(mq.Content, m.Size())
	copy(out, m.Head)
	if err := ps.fetchInto(ctx, m, out[len(m.Head):]); err != nil {
		return nil, fmt.Errorf("body from %s: %w", m.Lender, err)
	}
	return out, nil
}

// FetchDelivery is Fetch for a message that goes to a client. It waits for space in the node's account for
// deliveries, and keeps it reserved until use returns.
func (ps *Peers) FetchDelivery(ctx context.Context, m *Body, use func(mq.Content)) error {
	account, bytes := ps.Flow.Account, int64(m.Size())
	if err := account.Reserve(ctx, bytes); err != nil {
		ps.Release(m)
		return err
	}
	defer account.Release(bytes)
	c, err := ps.Fetch(ctx, m)
	if err == nil {
		use(c)
	}
	return err
}

// fetchInto fetches a body in pieces, several at once. The first fault ends all
// of them.
func (ps *Peers) fetchInto(ctx context.Context, m *Body, body []byte) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var next atomic.Int64
	fetchPieces := func() {
		for {
			from := int(next.Add(int64(ps.pieceBytes))) - ps.pieceBytes
			if from >= len(body) {
				return
			}
			if err := ps.fetchPiece(ctx, m, body, from); err != nil {
				fail(err)
				return
			}
		}
	}
	var wg sync.WaitGroup
	for range min(maxConcurrentPieces, (len(body)+ps.pieceBytes-1)/ps.pieceBytes) - 1 {
		wg.Go(fetchPieces)
	}
	fetchPieces()
	wg.Wait()
	return context.Cause(ctx)
}

// fetchPiece fetches the piece that begins at from.
func (ps *Peers) fetchPiece(ctx context.Context, m *Body, body []byte, from int) error {
	sem := ps.fetches.semaphoreFor(m.Lender)
	select {
	case sem <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-sem }()
	ctx, cancel := context.WithTimeout(ctx, PieceWait)
	defer cancel()
	piece := body[from:min(from+ps.pieceBytes, len(body))]
	q := fields.AppendUint(fields.AppendUint(fields.AppendUint(nil, m.Number), uint64(from)), uint64(len(piece)))
	r, err := ps.calls.call(ctx, m.Lender, CallFetch, mq.MetadataGroup, q, nil)
	switch {
	case err != nil:
		return err
	case len(r) != len(piece):
		return ErrFrame
	}
	copy(piece, r)
	return nil
}

// Append writes what a borrower has to know: the message without its body, and where
// that is.
func (m *Body) Append(f []byte) []byte {
	return fields.AppendUint(fields.AppendUint(fields.AppendBytes(f, m.Head), uint64(m.BodyBytes)), m.Number)
}
