package port

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"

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
		id: id, keys: keys, gate: gate, network: network, log: slog.New(slog.DiscardHandler), conns: map[net.Conn]struct{}{}, warnings: newWarnings(),
		incarnations: &incarnationTable{fatal: func(error) {}, byNode: map[string]peerProcess{}}, // incarnation 0 is exempt from the check for duplicates
	}
	p.Advertised.Store(new(string))
	return p.Dial(ctx, addr, "", r, func() {})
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
