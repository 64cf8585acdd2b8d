package port

import (
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/identity"
)

func TestWarningsAreLimitedPerPeerAndCause(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		w := &Port{}
		refusal := func(r Role, status byte) error {
			return fmt.Errorf("%s: %w", r, HelloResponse{status: status}.err())
		}
		for i, c := range []struct {
			peer string
			err  error
			want bool
		}{
			{"a", refusal(RoleLane, helloOtherNode), true},
			{"a", refusal(RoleData, helloOtherNode), false},
			{"a", refusal(RoleLane, helloNotFormed), true},
			{"b", refusal(RoleLane, helloOtherNode), true},
		} {
			if _, ok := w.shouldLog(c.peer, c.err); ok != c.want {
				t.Errorf("warning %d: shouldLog = %v", i, ok)
			}
		}
		clustertest.Pause(warnEvery)
		if suppressed, ok := w.shouldLog("a", refusal(RoleLane, helloOtherNode)); !ok || suppressed != 1 {
			t.Errorf("after the interval: shouldLog %v, suppressed %d", ok, suppressed)
		}
	})
}

// openPortWithLog opens a port with a secret, and returns it with its log.
func openPortWithLog(t *testing.T, secret []byte) (*Port, *clustertest.LogBuffer) {
	t.Helper()
	return openPortWithLogOn(t, System{}, "127.0.0.1:0", secret)
}

func openPortWithLogOn(t *testing.T, network Network, addr string, secret []byte) (*Port, *clustertest.LogBuffer) {
	t.Helper()
	id, err := identity.Open(t.TempDir())
	clustertest.Must(t, err)
	t.Cleanup(func() { clustertest.Must(t, id.Close()) })
	log := new(clustertest.LogBuffer)
	p, err := Listen(t.Context(), network, addr, id, [][]byte{secret}, secretGate{}, func(err error) { t.Errorf("fatal: %v", err) },
		slog.New(slog.NewTextHandler(log, nil)))
	clustertest.Must(t, err)
	p.Serve(t.Context())
	t.Cleanup(p.Stop)
	return p, log
}

func TestWrongSecretLoggedOncePerSide(t *testing.T) {
	client, clientLog := openPortWithLog(t, clustertest.SecretA)
	server, serverLog := openPortWithLog(t, clustertest.SecretB)
	const attempts = 5
	for range attempts {
		if _, _, err := client.Dial(t.Context(), server.Addr().String(), "", RoleCall, func() {}); err == nil {
			t.Fatal("connected with a wrong secret")
		}
	}
	clustertest.Eventually(t, "all attempts are refused", func() bool { return server.Refused.Load() == attempts })
	server.Stop()
	for _, log := range []string{clientLog.String(), serverLog.String()} {
		if strings.Count(log, "different cluster secret") != 1 || strings.Contains(log, "certificate") {
			t.Errorf("logged:\n%s", log)
		}
	}
}

func TestForeignTLSNotReportedAsWrongSecret(t *testing.T) {
	server := httptest.NewUnstartedServer(nil)
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	defer server.Close()
	p, log := openPortWithLog(t, clustertest.SecretA)
	_, _, err := p.Dial(t.Context(), server.Listener.Addr().String(), "", RoleCall, func() {})
	if err == nil || !log.Has("the address is not a cluster port") || log.Has("secret") {
		t.Errorf("Dial returned %v and logged:\n%s", err, log)
	}
}

func TestWrongPortProbeIsNotLogged(t *testing.T) {
	p, log := openPortWithLog(t, clustertest.SecretA)
	response := clustertest.RoundTrip(t, p.Addr().String(), []byte("HEAD / HTTP/1.0\r\n\r\n"))
	p.Stop()
	if len(response) > 0 || log.String() != "" {
		t.Errorf("responded %q and logged:\n%s", response, log)
	}
}

func TestStalledHandshakeIsNotLoggedAsRefusal(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		const addr = "10.0.0.1:25672"
		network := pipeNetwork{}
		_, log := openPortWithLogOn(t, network, addr, clustertest.SecretA)
		silent, err := network.Dial(t.Context(), addr)
		clustertest.Must(t, err)
		defer silent.Close()

		clustertest.Pause(2 * HandshakeTimeout)
		if !log.Has("timed out") || log.Has("refused") {
			t.Errorf("logged:\n%s", log)
		}
	})
}
