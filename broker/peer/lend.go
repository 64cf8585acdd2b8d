package peer

import (
	"context"
	"math/rand/v2"
	"sync"

	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

// A large body is not sent in one frame, because it would delay all later frames. Its node sends the rest of
// the message and lends the body under a loan number. The borrower fetches the body in pieces and then
// releases it.

const (
	// LendAbove is the size in bytes of the largest message that is sent in one frame. Larger ones are lent.
	LendAbove = 256 << 10
	// PieceBytes is the maximum size of one fetched piece.
	PieceBytes = 256 << 10
)

// CallFetch returns a piece of a lent body.
var CallFetch = remote.New(KindFetch, (*Piece).layout, fields.Raw)

// Piece is the request of CallFetch.
type Piece struct{ Loan, Offset, Bytes uint64 }

func (p *Piece) layout(c *fields.Codec) { c.Uint(&p.Loan, &p.Offset, &p.Bytes) }

var errNoSuchLoan = mq.Errorf(mq.NotFound, "no such body is lent to this node")

// Bodies holds the bodies that this node lends. A loan keeps its body in memory, even if the message is
// removed, until the borrower releases it or disconnects. A Window, or the credit of direct replies, bounds
// each borrower's loans.
type Bodies struct {
	mu         sync.Mutex
	lastNumber uint64
	loans      map[uint64]loan
	idle       sync.Cond // on mu; signaled when loans becomes empty
}

type loan struct {
	borrower mq.NodeID
	content  mq.Content // immutable
	window   *Window    // counts the loan; may be nil
}

// newBodies starts at a random loan number, so that a fetch for a loan of an earlier process does not return
// another body.
func newBodies() *Bodies {
	l := &Bodies{lastNumber: rand.Uint64() >> 1, loans: map[uint64]loan{}}
	l.idle.L = &l.mu
	return l
}

// Lend retains a message's body for a node, and returns the loan number.
func (l *Bodies) Lend(borrower mq.NodeID, c mq.Content) (number uint64) {
	return l.LendWithin(nil, borrower, c)
}

// LendWithin is like Lend, but counts the loan in a window while it lasts. w may be nil.
func (l *Bodies) LendWithin(w *Window, borrower mq.NodeID, c mq.Content) (number uint64) {
	if w != nil {
		w.add(len(c))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastNumber++
	l.loans[l.lastNumber] = loan{borrower, c, w}
	return l.lastNumber
}

// Count returns the number of open loans.
func (l *Bodies) Count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.loans)
}

func (l *Bodies) loanContent(borrower mq.NodeID, number uint64) (mq.Content, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	x, ok := l.loans[number]
	if !ok || x.borrower != borrower {
		return nil, errNoSuchLoan
	}
	return x.content, nil
}

// readPiece returns a non-empty range of a lent body.
func (l *Bodies) readPiece(borrower mq.NodeID, number, offset, bytes uint64) ([]byte, error) {
	c, err := l.loanContent(borrower, number)
	if err != nil {
		return nil, err
	}
	body := c.Body()
	if n := uint64(len(body)); bytes == 0 || bytes > PieceBytes || offset > n || bytes > n-offset {
		return nil, ErrFrame
	}
	return body[offset : offset+bytes], nil
}

// Release ends a loan. It is idempotent.
func (l *Bodies) Release(borrower mq.NodeID, number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.loans[number].borrower == borrower {
		l.endLoanLocked(number)
	}
}

// ReleaseAll ends all loans to a disconnected node. That node drops its references too.
func (l *Bodies) ReleaseAll(borrower mq.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for number, x := range l.loans {
		if x.borrower == borrower {
			l.endLoanLocked(number)
		}
	}
}

func (l *Bodies) endLoanLocked(number uint64) {
	if x := l.loans[number]; x.window != nil {
		x.window.add(-len(x.content))
	}
	delete(l.loans, number)
	if len(l.loans) == 0 {
		l.idle.Broadcast()
	}
}

// Await blocks until no loan is open or ctx is done.
func (l *Bodies) Await(ctx context.Context) {
	defer context.AfterFunc(ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.idle.Broadcast()
	})()
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.loans) > 0 && ctx.Err() == nil {
		l.idle.Wait()
	}
}

func (l *Bodies) serveFetch(req Request, p Piece) {
	piece, err := l.readPiece(req.From, p.Loan, p.Offset, p.Bytes)
	req.Respond(CallFetch, piece, err)
}
