package rpc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/port"
	"warren/cluster/wire"
	"warren/internal/costtest"
)

func TestTruncatedBodyNotPreallocated(t *testing.T) {
	head := []byte{0x03, 0xff, 0xff, 0xff, TypeAppend}
	head = append(head, make([]byte, HeadBytes-len(head))...)
	var err error
	allocated := costtest.AllocatedBytes(func() { _, _, err = Read(bytes.NewReader(append(head, 1, 2, 3)), dataBytesMax) })
	if !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v", err)
	}
	if allocated > 4*growStepBytes { // the head announces 64 MiB
		t.Errorf("allocated %d bytes for a body of 3", allocated)
	}
	if _, _, err := Read(bytes.NewReader(head), ControlBytesMax); !errors.Is(err, wire.ErrTooLong) {
		t.Errorf("got %v, want ErrTooLong", err)
	}
}

func TestOversizedFrameKeepsConnection(t *testing.T) {
	oversized := make([]byte, ControlBytesMax+1)
	client := NewClient(func(_ context.Context, _ string, r port.Role) (net.Conn, error) {
		local, remote := net.Pipe()
		go Serve(remote, port.Hello{Role: r, ID: clustertest.NodeA}, nil, func(q Request) { // ends when local is closed
			if string(q.Body) == "much" {
				q.Respond(oversized, nil)
				return
			}
			q.Respond(q.Body, nil)
		})
		return local, nil
	})
	defer client.Close()
	getConn := func() *rpcConn {
		c, err := client.getConn(t.Context(), connKey{"peer", port.RoleControl})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	c := getConn()
	call := func(body []byte) (string, error) {
		s, err := c.send(Head{Type: TypeVote}, body, nil)
		if err != nil {
			return "", err
		}
		b, err := s.Wait(t.Context())
		return string(b), err
	}
	if _, err := call(oversized); !errors.Is(err, wire.ErrTooLong) {
		t.Errorf("oversized request: %v", err)
	}
	if _, err := call([]byte("much")); err == nil || !strings.Contains(err.Error(), wire.ErrTooLong.Error()) {
		t.Errorf("oversized response: %v", err)
	}
	c.out.Push(NewFrame(Head{Type: TypeVote}, oversized, nil)) // simulates an older build, which does not check the size before sending
	if b, err := call([]byte("as ever")); err != nil || b != "as ever" {
		t.Errorf("call after the oversized frames = %q, %v", b, err)
	}
	if getConn() != c {
		t.Error("the connection was lost")
	}
}
