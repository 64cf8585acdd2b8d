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
	// maxConcurrentPieces limits the pieces in flight from one node, and so the data that can delay its other
	// frames.
	maxConcurrentPieces = 2
	// PieceTimeout is the timeout for fetching one piece.
	PieceTimeout = 30 * time.Second
	// maxBorrowedBytes is the largest body size accepted from a lender.
	maxBorrowedBytes = queue.BodyBytesMax
)

// Body is a reference to a message body that is lent by a node, possibly the local one.
type Body struct {
	Lender    mq.NodeID
	Number    uint64
	Head      mq.Content // the content up to the body
	BodyBytes int
}

// Size returns the length of the whole message.
func (m *Body) Size() int { return len(m.Head) + m.BodyBytes }

// ReadBody decodes the output of Append. On invalid input it fails p and returns nil.
func ReadBody(lender mq.NodeID, p *fields.Reader) *Body {
	head, valid := mq.ParseContent(p.Bytes())
	n, number := p.Uint(), p.Uint()
	if !valid || p.Err() != nil || n > maxBorrowedBytes || len(head.Body()) > 0 {
		p.Fail()
		return nil
	}
	return &Body{lender, number, head, int(n)}
}

type fetchLimiter struct {
	mu         sync.Mutex
	semaphores map[mq.NodeID]chan struct{} // cap maxConcurrentPieces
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

// Release notifies the lender that the body is no longer needed. It is idempotent. An unreachable lender has
// already dropped the loan.
func (ps *Peers) Release(m *Body) {
	if m.Lender == ps.Self() {
		ps.Lent.Release(m.Lender, m.Number)
		return
	}
	ps.Send(m.Lender, fields.AppendUint([]byte{FrameBodyRelease}, m.Number))
}

// HandleRelease handles a FrameBodyRelease.
func (ps *Peers) HandleRelease(from mq.NodeID, p *fields.Reader) {
	if number := p.Uint(); p.Err() == nil {
		ps.Lent.Release(from, number)
	}
}

// TakeLocal returns a message that this node lent to itself, without copying it, and ends the loan. It
// returns false if the lender is remote or the head was modified.
func (ps *Peers) TakeLocal(m *Body) (c mq.Content, ok bool) {
	if m.Lender != ps.Self() {
		return nil, false
	}
	c, err := ps.Lent.loanContent(m.Lender, m.Number)
	if err != nil || !bytes.Equal(c.Head(), m.Head) {
		return nil, false
	}
	ps.Release(m)
	return c, true
}

// Fetch returns the complete message and ends the loan.
func (ps *Peers) Fetch(ctx context.Context, m *Body) (mq.Content, error) {
	defer ps.Release(m)
	if c, ok := ps.TakeLocal(m); ok {
		return c, nil
	}
	if m.Lender == ps.Self() {
		c, err := ps.Lent.loanContent(m.Lender, m.Number)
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

// FetchDelivery fetches a message that goes to a client. It waits for space in the node's account for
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

// fetchInto fetches the pieces of a body concurrently. The first error cancels the remaining fetches.
func (ps *Peers) fetchInto(ctx context.Context, m *Body, body []byte) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var next atomic.Int64
	fetchPieces := func() {
		for {
			offset := int(next.Add(int64(ps.pieceBytes))) - ps.pieceBytes
			if offset >= len(body) {
				return
			}
			if err := ps.fetchPiece(ctx, m, body, offset); err != nil {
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

func (ps *Peers) fetchPiece(ctx context.Context, m *Body, body []byte, offset int) error {
	sem := ps.fetches.semaphoreFor(m.Lender)
	select {
	case sem <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-sem }()
	ctx, cancel := context.WithTimeout(ctx, PieceTimeout)
	defer cancel()
	piece := body[offset:min(offset+ps.pieceBytes, len(body))]
	r, err := CallFetch.Send(ctx, ps.ToNode(m.Lender), Piece{Loan: m.Number, Offset: uint64(offset), Bytes: uint64(len(piece))})
	switch {
	case err != nil:
		return err
	case len(r) != len(piece):
		return ErrFrame
	}
	copy(piece, r)
	return nil
}

// Append encodes the message's head, the body's length and the loan number.
func (m *Body) Append(f []byte) []byte {
	return fields.AppendUint(fields.AppendUint(fields.AppendBytes(f, m.Head), uint64(m.BodyBytes)), m.Number)
}
