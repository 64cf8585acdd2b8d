// Package relay connects to a peer through a third node when the direct network path is broken. It knows the
// role of a connection, but not its content.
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

// After its hello, a RoleRelay connection sends the role (u8) and target id[16] of the connection to relay.
// The response is one of the bytes below. After relayOpen, data is forwarded unchanged in both directions,
// and the dialer sends its hello to the target.
const relayRequestBytes = 1 + identity.IDBytes

const (
	relayOpen        = iota
	relayUnreachable // this node cannot reach the target
	relayFull        // this node is at relayedMax
	relayUnknown     // invalid request
)

const (
	// relayedMax limits the connections that a node relays. Each uses two 32 KiB buffers if the cluster has a
	// secret, and two kernel pipes otherwise.
	relayedMax = 512
	// relayConnectTimeout limits the dial to the target.
	relayConnectTimeout = time.Second
)

var errNoRelay = errors.New("no other node can relay the connection")

// canRelay reports whether connections of a role may be relayed. A lifeline must not be relayed, because the
// end of a lifeline is taken as proof that the peer's process has exited.
func canRelay(r port.Role) bool {
	switch r {
	case port.RoleControl, port.RoleData, port.RoleLane, port.RoleBulk, port.RoleCall, port.RoleTunnel:
		return true
	}
	return false
}

// Relay forwards connections between two nodes that cannot reach each other. With a secret, it sees only
// encrypted data.
type Relay struct {
	Connect func(ctx context.Context, addr string, r port.Role) (net.Conn, error) // dials without a handshake
	Addrs   func(id string) []string
	Reaches func(id string) bool // the lane to id is up, and the direct path works

	Active atomic.Int64

	mu        sync.Mutex
	endpoints map[net.Conn][2]string // the relayed connections, with the ids of their two nodes
}

// NewRelay returns a Relay. The caller must set its function fields.
func NewRelay() *Relay { return &Relay{endpoints: map[net.Conn][2]string{}} }

// Serve is the Port.Accept handler for RoleRelay.
func (r *Relay) Serve(ctx context.Context, conn net.Conn, h port.Hello) {
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(port.HandshakeTimeout))
	var b [relayRequestBytes]byte
	if _, err := io.ReadFull(conn, b[:]); err != nil {
		return
	}
	defer r.Active.Add(-1)
	status, target := byte(relayFull), net.Conn(nil)
	if r.Active.Add(1) <= relayedMax {
		status, target = r.dialTarget(ctx, port.Role(b[0]), identity.ReadID(b[1:]))
	}
	if target != nil {
		defer target.Close()
	}
	if _, err := conn.Write([]byte{status}); err != nil || target == nil {
		return
	}
	conn.SetDeadline(time.Time{})
	port.SetRelayedRole(conn, port.Role(b[0]))
	r.mu.Lock()
	r.endpoints[target] = [2]string{h.ID, identity.ReadID(b[1:])}
	r.mu.Unlock()
	forward(conn, target)
	r.mu.Lock()
	delete(r.endpoints, target)
	r.mu.Unlock()
}

// OnLaneLost closes the connections relayed to or from a peer whose lane has ended, because their endpoints
// would take seconds to notice the failure.
func (r *Relay) OnLaneLost(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for target, ends := range r.endpoints {
		if ends[0] == id || ends[1] == id {
			target.Close()
		}
	}
}

// dialTarget dials the target directly: a connection has at most one relay.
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

// forward copies in both directions until either ends, and then closes both connections. No role uses a
// half-closed connection.
func forward(a, b net.Conn) {
	var reverseCopy sync.WaitGroup
	reverseCopy.Go(func() { copyAndClose(a, b) })
	copyAndClose(b, a)
	reverseCopy.Wait()
}

func copyAndClose(to, from net.Conn) {
	defer to.Close()
	defer from.Close()
	if t, ok := port.RawTCP(from); ok {
		from = t
	}
	if t, ok := port.RawTCP(to); ok { // lets the kernel splice between two sockets
		to = t
	}
	io.Copy(to, from) // both endpoints see the error
}

// requestRelay asks the node at the other end of conn to relay it. On success conn leads to node id, which
// expects a hello.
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
