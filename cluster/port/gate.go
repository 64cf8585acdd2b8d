package port

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/netip"

	"warren/cluster/identity"
	"warren/internal/socket"
)

// Peer is the remote end of a connection. Without a secret, only Host and IsOtherAccount are verified.
type Peer struct {
	ID, ClusterID string
	Host          netip.Addr
	Incarnation   Incarnation
	// IsOtherAccount is set if the peer is a process of this machine that could not read the node's files.
	IsOtherAccount bool
}

// Verdict is a Gate's decision about a peer.
type Verdict uint8

const (
	Refuse        Verdict = iota
	Admit                 // the hello is checked like any other
	Challenge             // admit the peer if it proves that it has this node's pass, a random key that only members know
	Expelled              // refuse the peer, and report that it was removed from the cluster
	RequireSecret         // refuse the peer, and report that it needs the secret
)

// Gate controls the admission of peers that use no cluster secret.
type Gate interface {
	// AllowsPlain reports whether any peer may connect without a secret.
	AllowsPlain() bool
	// Decide returns the verdict on a peer that sent a hello without a secret.
	Decide(ctx context.Context, peer Peer) Verdict
	// KnowsHost reports whether a host may send packets without a secret. It does not block.
	KnowsHost(host netip.Addr) bool
	// Pass returns a node's pass, or nil. The pass is a random key with which members prove their membership
	// to that node.
	Pass(id string) []byte
	// OnHandshake is called after each successful handshake.
	OnHandshake(peer Peer)
	// Expel is called when a peer reports that this node was removed from the cluster.
	Expel()
}

// undisclosedID replaces an id in the response to a peer that is not admitted.
const undisclosedID = "(undisclosed)"

// checkAdmission refuses a peer without a secret unless the gate admits it.
func (p *Port) checkAdmission(ctx context.Context, c net.Conn, peer Peer) error {
	self := p.id.Get()
	if _, isReal := p.network.(System); isReal {
		peer.IsOtherAccount = socket.PeerIsOtherAccount(c.LocalAddr(), c.RemoteAddr())
	}

	verdict := p.gate.Decide(ctx, peer)
	if verdict == Admit || verdict == Challenge && p.challengePeer(c, peer.ID) {
		return nil
	}
	w := HelloResponse{status: helloNotAdmitted, ID: encodeHost(peer.Host)}
	switch {
	case verdict == Expelled:
		p.sendRefusal(c, HelloResponse{status: helloExpelled, ID: undisclosedID})
		return fmt.Errorf("node %s was removed from the cluster", peer.ID)
	case verdict == RequireSecret:
		p.sendRefusal(c, HelloResponse{status: helloWantsSecret, ID: undisclosedID})
		return ErrNoSecret
	case peer.ClusterID != "" && self.ClusterID != "" && peer.ClusterID != self.ClusterID:
		w = HelloResponse{status: helloOtherCluster, ID: undisclosedID, ClusterID: undisclosedID} // allow_join would not help a node of another cluster
	}
	p.sendRefusal(c, w)
	return notAdmittedError(peer.Host)
}

// challengePeer asks a peer to prove that it has this node's pass, and reports whether the proof is valid.
func (p *Port) challengePeer(c net.Conn, peer string) bool {
	self, nonce := p.id.Get().ID, identity.NewID()
	if _, err := c.Write(HelloResponse{status: helloChallenge, ID: self, ClusterID: nonce}.append(nil)); err != nil {
		return false
	}
	got := make([]byte, sha256.Size)
	if _, err := io.ReadFull(c, got); err != nil {
		return false
	}
	pass := p.gate.Pass(self)
	return len(pass) > 0 && hmac.Equal(got, membershipProof(pass, nonce, peer))
}

// answerChallenge responds to a challenge and reads the verdict. A node that lacks the challenger's pass
// still sends a proof, which is wrong, so that it receives the reason for the refusal.
func (p *Port) answerChallenge(c net.Conn, challenge HelloResponse) (HelloResponse, error) {
	if _, err := c.Write(membershipProof(p.gate.Pass(challenge.ID), challenge.ClusterID, p.id.Get().ID)); err != nil {
		return HelloResponse{}, fmt.Errorf("prove membership: %w", err)
	}
	return readHelloResponse(c)
}

func membershipProof(pass []byte, nonce, prover string) []byte {
	mac := hmac.New(sha256.New, pass)
	mac.Write(identity.AppendID(identity.AppendID(nil, nonce), prover))
	return mac.Sum(nil)
}

// AcceptsPlainPacket reports whether a packet without a secret is accepted from an address.
func (p *Port) AcceptsPlainPacket(from net.Addr) bool {
	return p.gate.AllowsPlain() && p.gate.KnowsHost(hostOf(from))
}

// notAdmittedError returns the error for a refused host, with both remedies.
func notAdmittedError(host netip.Addr) error {
	return fmt.Errorf("%w: give all nodes the same cluster.secret, or run `warren ctl allow_join %s` on a member", ErrNotAdmitted, host)
}

// hostOf returns the host of an address, without a zone; the zero value if it has none.
func hostOf(a net.Addr) netip.Addr {
	addrPort, _ := netip.ParseAddrPort(a.String())
	return addrPort.Addr().Unmap().WithZone("")
}

// encodeHost puts a host into the 16 bytes of an id field.
func encodeHost(host netip.Addr) string {
	b := host.As16()
	return string(b[:])
}

func decodeHost(field string) netip.Addr {
	var b [16]byte
	copy(b[:], field) // identity.ReadID has trimmed trailing zeros
	return netip.AddrFrom16(b).Unmap()
}
