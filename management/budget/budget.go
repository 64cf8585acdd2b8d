// Package budget limits the total memory used by the JSON request bodies of a node.
//
// A body is charged in two phases. While it arrives, it is charged for the bytes received so far, so a slow
// client holds only as much memory as it has sent. Once the body is complete, the request waits for the
// memory needed to parse and execute it. How long that memory is held does not depend on the client's speed.
package budget

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"warren/management/api"
	"warren/management/definitions"
)

const (
	// smallBytes is the size up to which a body is never refused or delayed. The servers' limits on
	// concurrent requests bound the memory of such bodies.
	smallBytes = 8 << 10
	chunkBytes = 64 << 10
	// Limits on received bytes that wait to be parsed, in total and per user. One body may exceed them.
	receivedBytesMax        = 96 << 20
	receivedBytesPerUserMax = 64 << 20
	// receiveWaitTimeout is the time after which an incomplete body no longer waits for memory. It is shorter
	// than the server's timeout for reading a request, so that the rest can still be read.
	receiveWaitTimeout = 10 * time.Second
	// parsedBytesMax bounds the estimated memory of the requests that are being served. One request is
	// charged at most requestCostMax, so the largest requests are served one at a time and still leave
	// capacity for smaller ones.
	parsedBytesMax = 160 << 20
	requestCostMax = 128 << 20
	// Factors for estimating the memory of a parsed body. The text is copied several times, and each value is
	// charged as an object, the most expensive kind.
	costPerByte  = 8
	costPerValue = 512
)

// ErrBusy means that other requests hold the memory. Nothing was changed, and the request can be repeated.
var ErrBusy = errors.New("too many concurrent large requests; try again")

var errLowOnMemory = fmt.Errorf("the node is nearly out of memory, or has %w", ErrBusy)

// Kind specifies how a body is parsed.
type Kind uint8

const (
	// Object is parsed as a whole.
	Object Kind = iota
	// Command is an Object whose strings can hold JSON that is parsed later.
	Command
	// File is a definitions file, which is parsed one entry at a time.
	File
)

// Budget is the memory for the request bodies of one node. The zero value is ready, and safe for
// concurrent use.
type Budget struct {
	// LowOnMemory, if set, reports whether the node has no memory for large bodies now.
	LowOnMemory func() bool

	mu             sync.Mutex // guards the fields below
	receivedBytes  int
	receivedByUser map[string]int
	overLimitBody  *incomingBody // the body that may exceed the limits on received bytes, or nil
	parsedBytes    int
	memoryFreed    chan struct{} // closed when memory is released; nil if no request waits
}

// Read reads a body of at most limit bytes, and waits until there is memory to parse it. The caller calls
// release when it no longer needs the parsed request, and before it writes to the client. Any error other
// than ErrBusy is caused by the client. The api.HTTPPort in ctx can override limit, except for a body of kind
// Command.
func (b *Budget) Read(ctx context.Context, user string, r io.Reader, limit int, kind Kind) (text []byte, release func(), err error) {
	if kind != Command {
		limit = cmp.Or(api.PortOf(ctx).BodyBytesMax, limit)
	}
	head, err := io.ReadAll(io.LimitReader(r, smallBytes+1))
	if len(head) > limit {
		return nil, nil, errTooLarge(limit)
	}
	if err != nil || len(head) <= smallBytes {
		return head, func() {}, err
	}
	body := &incomingBody{user: user}
	chunks, size, err := b.receive(ctx, body, io.MultiReader(bytes.NewReader(head), r), limit)
	if err != nil {
		b.releaseReceived(body)
		// Drain the body: most clients read no response until they have sent all of it.
		_, _ = io.CopyN(io.Discard, r, int64(limit-size))
		return nil, nil, err
	}
	defer b.releaseReceived(body)
	values := size / len("0,")
	if kind != File {
		valueCount := countValues(chunks)
		if valueCount > definitions.ValuesMax {
			return nil, nil, fmt.Errorf("the request body has more than %d values", definitions.ValuesMax)
		}
		if kind == Object {
			values = valueCount
		}
	}
	cost := min(requestCostMax, costPerByte*size+costPerValue*min(values, definitions.ValuesMax))
	if err := b.waitToCharge(ctx, func() bool { return b.chargeParsed(cost) }); err != nil {
		return nil, nil, err
	}
	return bytes.Join(chunks, nil), sync.OnceFunc(func() { b.release(func() { b.parsedBytes -= cost }) }), nil
}

func errTooLarge(limit int) error {
	return fmt.Errorf("request body too large: it has more than %d bytes", limit)
}

// incomingBody tracks a body that is being received.
type incomingBody struct {
	user         string
	chargedBytes int // this body's share of Budget.receivedBytes
}

// receive reads r to its end, and waits for memory as long as ctx lasts. The caller calls
// releaseReceived, even after an error.
func (b *Budget) receive(ctx context.Context, body *incomingBody, r io.Reader, limit int) (chunks [][]byte, size int, err error) {
	ctx, cancel := context.WithTimeout(ctx, receiveWaitTimeout)
	defer cancel()
	for {
		chunk := bytes.NewBuffer(make([]byte, 0, chunkBytes+bytes.MinRead))
		_, err := chunk.ReadFrom(io.LimitReader(r, chunkBytes))
		n := chunk.Len()
		switch {
		case err != nil || n == 0:
			return chunks, size, err
		case size+n > limit:
			return nil, size, errTooLarge(limit)
		}
		if b.LowOnMemory != nil && b.LowOnMemory() {
			return nil, size, errLowOnMemory
		}
		if err := b.waitToCharge(ctx, func() bool { return b.chargeReceived(body, n) }); err != nil {
			return nil, size, err
		}
		chunks, size = append(chunks, chunk.Bytes()), size+n
	}
}

// chargeReceived charges n more bytes to a body, and reports whether that was allowed. Partly received bodies
// that together fill the budget would deadlock, so one body at a time may exceed the limits. mu must be held.
func (b *Budget) chargeReceived(body *incomingBody, n int) bool {
	if b.receivedBytes+n > receivedBytesMax || b.receivedByUser[body.user]+n > receivedBytesPerUserMax {
		if b.overLimitBody == nil {
			b.overLimitBody = body
		}
		return b.overLimitBody == body
	}
	if b.receivedByUser == nil {
		b.receivedByUser = map[string]int{}
	}
	b.receivedBytes, b.receivedByUser[body.user], body.chargedBytes = b.receivedBytes+n, b.receivedByUser[body.user]+n, body.chargedBytes+n
	return true
}

func (b *Budget) releaseReceived(body *incomingBody) {
	b.release(func() {
		if b.overLimitBody == body {
			b.overLimitBody = nil
		}
		if b.receivedByUser[body.user] == body.chargedBytes {
			delete(b.receivedByUser, body.user)
		} else {
			b.receivedByUser[body.user] -= body.chargedBytes
		}
		b.receivedBytes -= body.chargedBytes
	})
}

// chargeParsed charges cost if it fits within parsedBytesMax, and reports whether it did. mu must be held.
func (b *Budget) chargeParsed(cost int) bool {
	if b.parsedBytes+cost > parsedBytesMax {
		return false
	}
	b.parsedBytes += cost
	return true
}

// waitToCharge calls charge with mu held until it succeeds. Waiting is not FIFO: a request that fits proceeds ahead
// of larger ones.
func (b *Budget) waitToCharge(ctx context.Context, charge func() bool) error {
	for {
		b.mu.Lock()
		if charge() {
			b.mu.Unlock()
			return nil
		}
		if b.memoryFreed == nil {
			b.memoryFreed = make(chan struct{})
		}
		freed := b.memoryFreed
		b.mu.Unlock()
		select {
		case <-freed:
		case <-ctx.Done():
			return ErrBusy
		}
	}
}

// release calls refund with mu held, and wakes the requests that wait.
func (b *Budget) release(refund func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	refund()
	if b.memoryFreed != nil {
		close(b.memoryFreed)
		b.memoryFreed = nil
	}
}

// countValues returns an upper bound of the number of values in a JSON text, without parsing it.
func countValues(chunks [][]byte) int {
	values, inString, escaped := 1, false, false
	for _, chunk := range chunks {
		for _, c := range chunk {
			switch {
			case escaped:
				escaped = false
			case c == '"':
				inString = !inString
			case inString:
				escaped = c == '\\'
			case c == ',' || c == '[' || c == '{':
				values++
			}
		}
	}
	return values
}
