// Package relay reaches peers around a broken link: by way of a third node, which carries the
// connection on. It does not know what connections are for, but by their roles.
package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"warren/cluster/identity"
	"warren/cluster/port"
)

// A connection of RoleVia begins, after its hello, with the role u8 and the
// node's id[16] of the connection that it is to carry. The answer is a byte: one
// of those below. After relayOpen the bytes of both sides are carried on as they
// are, and the dialler says its hello to the node behind.
const relayRequestBytes = 1 + identity.IDBytes

const (
	relayOpen        = iota
	relayUnreachable // this node does not reach that one itself
	relayFull        // it carries too many already
	relayUnknown     // not a request that it understands
)

const (
	// relayedMax bounds the connections that a node carries. Each has two buffers
	// of 32 KiB with a secret, and two pipes of the kernel's without.
	relayedMax = 512
	// relayConnectTimeout is how long the node behind may take to answer at all.
	relayConnectTimeout = time.Second
)

var errNoRelay = errors.New("no other node can relay the connection")

// canRelay reports whether connections of a role may go by way of another
// node. One of RoleLife must not: its end is to say that a process has ended.
func canRelay(r port.Role) bool {
	switch r {
	case port.RoleControl, port.RoleData, port.RoleLane, port.RoleBulk, port.RoleCall:
		return true
	}
	return false
}

// Relay carries connections between two nodes that do not reach each other. It
// sees no more of them than their length if there is a secret.
type Relay struct {
	Connect func(ctx context.Context, addr string, r port.Role) (net.Conn, error) // says no hello
	Addrs   func(id string) []string
	Reaches func(id string) bool // there is a lane to id, and nothing goes there by way of another node

	Carried atomic.Int64

	mu   sync.Mutex
	ends map[net.Conn][2]string // what it carries, and between whom
}

// NewRelay makes a relay of which the functions are still to be set.
func NewRelay() *Relay { return &Relay{ends: map[net.Conn][2]string{}} }

// Serve is for RoleVia what others are in Port.Accept.
func (r *Relay) Serve(ctx context.Context, conn net.Conn, h port.Hello) {
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(port.HandshakeTimeout))
	var b [relayRequestBytes]byte
	if _, err := io.ReadFull(conn, b[:]); err != nil {
		return
	}
	defer r.Carried.Add(-1)
	status, target := byte(relayFull), net.Conn(nil)
	if r.Carried.Add(1) <= relayedMax {
		status, target = r.dialTarget(ctx, port.Role(b[0]), identity.ReadID(b[1:]))
	}
	if target != nil {
		defer target.Close()
	}
	if _, err := conn.Write([]byte{status}); err != nil || target == nil {
		return
	}
	conn.SetDeadline(time.Time{})
	port.CarryRole(conn, port.Role(b[0]))
	r.mu.Lock()
	r.ends[target] = [2]string{h.ID, identity.ReadID(b[1:])}
	r.mu.Unlock()
	forward(conn, target)
	r.mu.Lock()
	delete(r.ends, target)
	r.mu.Unlock()
}

// Lost ends what this node carries to or from a peer whose lane has ended: the two
// at the ends would not say for seconds that nothing gets through.
func (r *Relay) Lost(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for target, ends := range r.ends {
		if ends[0] == id || ends[1] == id {
			target.Close()
		}
	}
}

// dialTarget connects to the node behind, as the one step that there may be.
func (r *Relay) dialTarget(ctx context.Context, role port.Role, id string) (byte, net.Conn) {
	if !canRelay(role) || !identity.ValidID(id) {
		return relayUnknown, nil
	}
	if !r.Reaches(id) {
		return relayUnreachable, nil
	}
	ctx, cancel := context.WithTimeout(ctx, relayConnectTimeout)
	defer cancel()
	for _, addr := range r.Addrs(id) {
		if conn, err := r.Connect(ctx, addr, role); err == nil {
			return relayOpen, conn
		}
	}
	return relayUnreachable, nil
}

// forward copies both ways until one side ends, and then ends both: no role goes
// on with half a connection.
func forward(a, b net.Conn) {
	var back sync.WaitGroup
	back.Go(func() { copyAndClose(a, b) })
	copyAndClose(b, a)
	back.Wait()
}

func copyAndClose(to, from net.Conn) {
	defer to.Close()
	defer from.Close()
	if t, ok := port.RawTCP(from); ok {
		from = t
	}
	if t, ok := port.RawTCP(to); ok { // between two sockets the kernel moves the bytes
		to = t
	}
	io.Copy(to, from) // why it ended shows at both ends
}

// requestRelay asks a node to carry a connection on. What it returns leads to node id,
// which awaits a hello.
func requestRelay(ctx context.Context, conn net.Conn, id string, r port.Role) error {
	deadline, _ := ctx.Deadline()
	conn.SetDeadline(deadline)
	defer context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })()
	if _, err := conn.Write(identity.AppendID([]byte{byte(r)}, id)); err != nil {
		return fmt.Errorf("request a relay: %w", err)
	}
	var status [1]byte
	if _, err := io.ReadFull(conn, status[:]); err != nil {
		return fmt.Errorf("request a relay: %w", err)
	}
	if status[0] != relayOpen {
		return fmt.Errorf("%w: answer %d", errNoRelay, status[0])
	}
	return nil
}
