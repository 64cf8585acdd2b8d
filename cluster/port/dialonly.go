package port

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"

	"warren/cluster/identity"
)

// DialOnly connects to the node at addr for calls, under the identity id and without a port of its own. It sends
// no address, because a peer that is not in a cluster yet would look for one there.
func DialOnly(ctx context.Context, network Network, addr string, id *identity.Identity, secrets [][]byte, gate Gate) (net.Conn, HelloResponse, error) {
	return dialWithoutPort(ctx, network, addr, id, secrets, gate, RoleCall)
}

// DialTunnel opens a connection of RoleTunnel to the node at addr. Each side proves that it has the secret, which
// is not sent.
func DialTunnel(ctx context.Context, network Network, addr string, secret []byte) (net.Conn, error) {
	conn, _, err := dialWithoutPort(ctx, network, addr, identity.Unsaved(), [][]byte{secret}, SecretOnly{}, RoleTunnel)
	return conn, err
}

func dialWithoutPort(ctx context.Context, network Network, addr string, id *identity.Identity, secrets [][]byte, gate Gate, r Role) (net.Conn, HelloResponse, error) {
	keys, err := newKeyring(secrets, id.Get().ID)
	if err != nil {
		return nil, HelloResponse{}, err
	}
	p := &Port{
		id: id, keys: keys, gate: gate, network: network, log: slog.New(slog.DiscardHandler), conns: map[net.Conn]struct{}{},
		incarnations: &incarnationTable{fatal: func(error) {}, byNode: map[string]peerProcess{}}, // incarnation 0 is exempt from the check for duplicates
	}
	p.Advertised.Store(new(string))
	p.NeedsSmallSegments = func() bool { return false }
	return p.dialAndExplainStall(ctx, addr, r)
}

// dialAndExplainStall is Dial for a process that checks no paths. If its handshake times out although one of small
// packets succeeds, the error names the cause.
func (p *Port) dialAndExplainStall(ctx context.Context, addr string, r Role) (net.Conn, HelloResponse, error) {
	smallCtx, cancel := context.WithCancel(WithSmallHandshake(ctx))
	var smallSucceeded atomic.Bool
	p.OnStall = func(string) {
		if conn, _, err := p.Dial(smallCtx, addr, "", r, func() {}); err == nil {
			conn.Close()
			smallSucceeded.Store(true)
		}
	}

	conn, w, err := p.Dial(ctx, addr, "", r, func() {})
	cancel()
	p.mu.Lock()
	p.stopped = true // unlike Stop, this leaves conn open
	p.mu.Unlock()
	p.work.Wait()

	var netErr net.Error
	timedOut := errors.As(err, &netErr) && netErr.Timeout()
	if timedOut && smallSucceeded.Load() {
		err = fmt.Errorf("%w (%w)", ErrDropsLargePackets, err)
	}
	return conn, w, err
}

// SecretOnly is the Gate of a dialer that never connects without its secret.
type SecretOnly struct{}

func (SecretOnly) AllowsPlain() bool                    { return false }
func (SecretOnly) Decide(context.Context, Peer) Verdict { return RequireSecret }
func (SecretOnly) KnowsHost(netip.Addr) bool            { return false }
func (SecretOnly) Pass(string) []byte                   { return nil }
func (SecretOnly) OnHandshake(Peer)                     {}
func (SecretOnly) Expel()                               {}

// IsRefusal reports whether a handshake has failed for a reason that only an operator can remove.
func IsRefusal(err error) bool {
	return isSecretMismatch(err) || errors.Is(err, ErrNotAdmitted) || errors.Is(err, ErrForeignTLS) || errors.Is(err, errNotWarren)
}
