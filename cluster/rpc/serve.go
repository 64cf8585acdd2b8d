package rpc

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"sync"

	"warren/cluster/port"
	"warren/cluster/wire"
	"warren/internal/buffer"
)

// Request is a received request. Respond must be called once, from any goroutine, and does not block.
type Request struct {
	From    string
	role    port.Role
	Head    Head
	Body    []byte
	Respond func(body []byte, err error)
}

// Serve reads requests of role h.Role from c and passes them to handle, which must not block, until c is
// closed. Large bodies are read into memory from pool, which may be nil.
func Serve(c net.Conn, h port.Hello, pool *buffer.Pool, handle func(Request)) error {
	out := wire.NewSendQueue(rpcQueueBytesMax)
	out.Gathers = h.Role != port.RoleData // a commit must not wait while the follower applies earlier entries
	var work sync.WaitGroup
	defer work.Wait()
	defer c.Close()
	defer out.Close()
	work.Go(func() {
		out.Run(c, 0, nil)
		c.Close()
	})
	inFlight := make(chan struct{}, inFlightMax)
	r := bufio.NewReaderSize(c, wire.ReadBytes)
	bytesMax := roleBytesMax(h.Role)
	for {
		head, body, err := read(r, bytesMax, pool)
		tooLong := errors.Is(err, wire.ErrTooLong)
		if tooLong && skipBody(r, head) != nil {
			return err
		}
		if err != nil && !tooLong {
			return nil // the peer disconnected, which is logged elsewhere
		}
		respond := func(body []byte, err error) {
			a := Head{Type: head.Type, Flags: FlagResponse, Group: head.Group, Correlation: head.Correlation}
			if len(body) > int(bytesMax) {
				err = fmt.Errorf("%w: an answer of %d bytes, limit %d", wire.ErrTooLong, len(body), bytesMax)
			}
			if err != nil {
				a.Flags |= FlagError
				body = []byte(err.Error())
			}
			if _, full := out.Push(NewFrame(a, body, nil)); full {
				c.Close()
			}
			<-inFlight
		}
		inFlight <- struct{}{} // blocks a peer that has inFlightMax requests outstanding
		if tooLong {
			respond(nil, err)
			continue
		}
		handle(Request{From: h.ID, role: h.Role, Head: head, Body: body, Respond: respond})
	}
}
