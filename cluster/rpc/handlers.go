package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
)

// Handlers are the kinds that this node answers. Set before networking begins.
type Handlers struct {
	kinds   [256]Handler
	workers chan struct{}
	work    sync.WaitGroup
}

// NewHandlers makes a table without any.
func NewHandlers() *Handlers {
	return &Handlers{workers: make(chan struct{}, callWorkersMax)}
}

// Handle starts the answer to q; it does not wait for it.
func (hs *Handlers) Handle(ctx context.Context, q Request) {
	if q.Head.Type != TypeCall || q.Head.Group > 255 || hs.kinds[q.Head.Group] == nil {
		q.Answer(nil, fmt.Errorf("%w: %d", errUnknownCall, q.Head.Group))
		return
	}
	select {
	case hs.workers <- struct{}{}:
	default:
		q.Answer(nil, errBusy)
		return
	}
	hs.work.Go(func() {
		defer func() { <-hs.workers }()
		ctx, cancel := context.WithTimeout(ctx, callTimeoutMax)
		defer cancel()
		q.Answer(hs.kinds[q.Head.Group](ctx, q.From, q.Body))
	})
}

// On says who answers a kind.
func (hs *Handlers) On(kind uint8, h Handler) { hs.kinds[kind] = h }

// Answer answers a call of this node's own.
func (hs *Handlers) Answer(ctx context.Context, from string, kind uint8, req []byte) ([]byte, error) {
	h := hs.kinds[kind]
	if h == nil {
		return nil, fmt.Errorf("%w: %d", errUnknownCall, kind)
	}
	return h(ctx, from, req)
}

// Wait waits for the answers that are being worked on.
func (hs *Handlers) Wait() { hs.work.Wait() }

// Handler answers a small request of another node. ctx ends when this node
// stops, or after a minute.
type Handler func(ctx context.Context, from string, req []byte) ([]byte, error)

var errUnknownCall = errors.New("the node does not know this kind of call")

// IsUnknownCall reports whether another node has responded that its build does not know a kind of call.
func IsUnknownCall(err error) bool {
	var remote *RemoteError
	return errors.As(err, &remote) && strings.HasPrefix(remote.Text, errUnknownCall.Error())
}

const (
	// callWorkersMax bounds the calls that this node works on at a time.
	callWorkersMax = 256
	// callTimeoutMax is the longest that a call may be worked on.
	callTimeoutMax = 60 * time.Second
)
