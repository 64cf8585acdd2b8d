package port

import (
	"errors"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/identity"
)

func TestFailedRelayedHandshakeDoesNotConfirmSecret(t *testing.T) {
	peer := openPort(t) // without a secret
	id, err := identity.Open(t.TempDir())
	clustertest.Must(t, err)
	defer id.Close()
	p, err := Listen(t.Context(), System{}, "127.0.0.1:0", id, [][]byte{clustertest.SecretA}, secretGate{}, nil, clustertest.Log(t))
	clustertest.Must(t, err)
	defer p.Stop()
	relayed, err := p.DialRaw(t.Context(), peer.Addr().String(), RoleCall)
	clustertest.Must(t, err)
	if _, err := p.HandshakeRelayed(t.Context(), relayed, peer.id.Get().ID, RoleCall); !errors.Is(err, ErrNoSecret) {
		t.Fatalf("got %v, want %v", err, ErrNoSecret)
	}
	if p.UsesCurrentSecret(peer.id.Get().ID) {
		t.Error("UsesCurrentSecret = true, want false")
	}
}

type secretGate struct{ admitAllGate }

func (secretGate) AllowsPlain() bool { return false }
