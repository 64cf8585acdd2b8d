package admission

import (
	"log/slog"
	"net/netip"
	"testing"

	"warren/cluster/identity"
	"warren/cluster/port"
)

func TestOtherAccountIsNotAdmittedByItsHost(t *testing.T) {
	id, err := identity.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer id.Close()
	g := Open(Policy{Join: []string{"127.0.0.1:25672"}}, id, func(string) bool { return false }, slog.New(slog.DiscardHandler))
	own := port.Peer{ID: identity.NewID(), Host: netip.MustParseAddr("127.0.0.1")}
	other := own
	other.IsOtherAccount = true

	if got := g.Decide(t.Context(), own); got != port.Admit {
		t.Errorf("the node's own account gets the verdict %d", got)
	}
	if got := g.Decide(t.Context(), other); got != port.Refuse {
		t.Errorf("another account gets the verdict %d", got)
	}

	g.Allow(other.Host)
	if got := g.Decide(t.Context(), other); got != port.Admit {
		t.Errorf("after allow_join, another account gets the verdict %d", got)
	}
}
