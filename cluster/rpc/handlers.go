package rpc

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"warren/internal/remote"
)

// Handlers maps call kinds to their handlers. Register all of them before networking starts.
type Handlers struct {
	kinds   [256]remote.Handler
	workers chan struct{}
	work    sync.WaitGroup
}

// NewHandlers returns an empty table.
func NewHandlers() *Handlers {
	return &Handlers{workers: make(chan struct{}, callWorkersMax)}
}

// Handle runs the handler for q on a new goroutine.
func (hs *Handlers) Handle(ctx context.Context, q Request) {
	if q.Head.Type != TypeCall || q.Head.Group > 255 || hs.kinds[q.Head.Group] == nil {
		q.Respond(nil, fmt.Errorf("%w: %d", errUnknownCall, q.Head.Group))
		return
	}
	select {
	case hs.workers <- struct{}{}:
	default:
		q.Respond(nil, errBusy)
		return
	}
	hs.work.Go(func() {
		defer func() { <-hs.workers }()
		ctx, cancel := context.WithTimeout(ctx, callTimeoutMax)
		defer cancel()
		q.Respond(hs.kinds[q.Head.Group](ctx, q.From, q.Body))
	})
}

// OnCall implements remote.Server. A handler's context is done when this node stops, or after a minute.
func (hs *Handlers) OnCall(number uint8, h remote.Handler) { hs.kinds[number] = h }

// CallLocal runs the handler for a call from this node to itself.
func (hs *Handlers) CallLocal(ctx context.Context, from string, kind uint8, req []byte) ([]byte, error) {
	h := hs.kinds[kind]
	if h == nil {
		return nil, fmt.Errorf("%w: %d", errUnknownCall, kind)
	}
	return h(ctx, from, req)
}

// Wait waits for the running handlers.
func (hs *Handlers) Wait() { hs.work.Wait() }

var errUnknownCall = errors.New("the node does not know this kind of call")

const (
	// callWorkersMax limits the handlers that run concurrently.
	callWorkersMax = 256
	// callTimeoutMax limits the duration of a handler.
	callTimeoutMax = 60 * time.Second
)
