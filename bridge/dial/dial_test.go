package dial

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warren/amqp"
	"warren/amqp/amqptest"
	"warren/bridge/uri"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/internal/simtime"
	"warren/internal/socket"
	"warren/mq"
)

// recordingBroker accepts every login, and records logins and sessions.
type recordingBroker struct {
	frontend.Broker
	logins       chan mq.Credentials
	sessionUsers chan mq.User
}

func newRecordingBroker() recordingBroker {
	return recordingBroker{frontendtest.New(), make(chan mq.Credentials, 4), make(chan mq.User, 4)}
}

func (r recordingBroker) Login(_ context.Context, c mq.Credentials) (mq.User, error) {
	r.logins <- c
	return mq.User{Name: c.User}, nil
}

func (r recordingBroker) Open(ctx context.Context, u mq.User, vhost string, forced func(*mq.Error)) (frontend.BrokerSession, error) {
	r.sessionUsers <- u
	return r.Broker.Open(ctx, u, vhost, forced)
}

func newDialer(r Rules) *Dialer { return &Dialer{Rules: func() Rules { return r }} }

func tryDial(t *testing.T, d *Dialer, user string, texts ...any) error {
	t.Helper()
	c, _, err := d.Dial(t.Context(), mustParseURIs(t, texts...), Identity{User: user})
	if err == nil {
		t.Cleanup(c.Close)
	}
	return err
}

func TestResolvedAddressChecked(t *testing.T) {
	s := amqptest.Serve(t, newRecordingBroker(), amqptest.Config{})
	uriByName := "amqp://" + strings.Replace(s.Addr, "127.0.0.1", "localhost", 1)
	wantError(t, tryDial(t, newDialer(Rules{AllowedHosts: mustParseHosts(t, "10.0.0.0/8")}), "", uriByName), "does not allow")
	wantError(t, tryDial(t, newDialer(Rules{AllowedHosts: mustParseHosts(t, "127.0.0.1")}), "", uriByName), "")
}

func TestRestrictedLinkNeedsListedLoopback(t *testing.T) {
	s := amqptest.Serve(t, newRecordingBroker(), amqptest.Config{})
	wantError(t, tryDial(t, newDialer(Rules{}), "alice", "amqp://"+s.Addr), "only an administrator's link")
	wantError(t, tryDial(t, newDialer(Rules{AllowedHosts: mustParseHosts(t, s.Addr)}), "alice", "amqp://"+s.Addr), "")
}

// hangingNetwork never completes a connection.
type hangingNetwork struct{}

func (hangingNetwork) Dial(ctx context.Context, _ string) (net.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestDialContextTimeout(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		d := newDialer(Rules{})
		d.Network = hangingNetwork{}
		_, err := d.DialContext(context.Background(), "tcp", "192.0.2.1:15672")
		wantError(t, err, "deadline exceeded")
	})
}

func TestDialTriesAllURIs(t *testing.T) {
	s := amqptest.Serve(t, newRecordingBroker(), amqptest.Config{})
	wantError(t, tryDial(t, newDialer(Rules{AllowedHosts: mustParseHosts(t, s.Addr)}), "", "amqp://127.0.0.2", "amqp://127.0.0.3", "amqp://"+s.Addr), "")
}

func TestNamedCredentialsFromFile(t *testing.T) {
	broker, file := newRecordingBroker(), filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("s3cret\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := amqptest.Serve(t, broker, amqptest.Config{})
	d := newDialer(Rules{Credentials: map[string]Credentials{"old": {User: "bob", PasswordFile: file, Hosts: mustParseHosts(t, s.Addr)}}})
	if err := tryDial(t, d, "", "amqp://"+s.Addr+"?credentials=old&auth_mechanism=amqplain"); err != nil {
		t.Fatal(err)
	}
	if got := <-broker.logins; got.User != "bob" || got.Password != "s3cret" || got.Mechanism != "AMQPLAIN" {
		t.Errorf("got %+v", got)
	}
}

func TestTLSVerifiesServerName(t *testing.T) {
	web := httptest.NewTLSServer(nil) // used only for its certificate, which names 127.0.0.1
	defer web.Close()
	roots := x509.NewCertPool()
	roots.AddCert(web.Certificate())
	s := amqptest.Serve(t, newRecordingBroker(), amqptest.Config{}, func(ln net.Listener) net.Listener { return tls.NewListener(ln, web.TLS) })
	d := newDialer(Rules{})
	d.TLS.Config = func(o uri.TLS) (*tls.Config, error) {
		return &tls.Config{RootCAs: roots, ServerName: o.ServerName}, nil
	}
	wantError(t, tryDial(t, d, "", "amqps://"+s.Addr), "")
	wantError(t, tryDial(t, d, "", "amqps://"+s.Addr+"?server_name_indication=other.test"), "other.test")
}

// localDialer connects to a server whose settings would refuse most network clients.
func localDialer(t *testing.T, b frontend.Broker, mechanism string) *Dialer {
	mechanisms := []string{mechanism}
	server := frontend.New(b, frontend.Config{Mechanisms: mechanisms, Entrance: frontend.AcceptLimits{PerAddress: 1}}, slog.New(slog.DiscardHandler))
	d := newDialer(Rules{})
	d.Serve = func(nc net.Conn) {
		server.ServeConn(t.Context(), nc, amqp.New(func() amqp.Config { return amqp.Config{Mechanisms: mechanisms} }))
	}
	return d
}

func TestLocalEndRunsAsLinkUser(t *testing.T) {
	broker := newRecordingBroker()
	d := localDialer(t, broker, frontend.External)
	for user, want := range map[string]string{"alice": "alice", "": UnrestrictedUser} {
		if err := tryDial(t, d, user, "amqp://"); err != nil {
			t.Fatal(err)
		}
		if got := <-broker.sessionUsers; got.Name != want || (got.Rights != nil) != (user == "") {
			t.Errorf("the link of %q runs as %+v", user, got)
		}
	}
}

func TestServerSeesLocalLinkLeaveWithoutReading(t *testing.T) {
	served := make(chan net.Conn)
	d := &Dialer{Serve: func(nc net.Conn) { served <- nc }}
	link := d.dialLocal(mustParseURIs(t, "amqp://")[0], Identity{})
	server := <-served
	if socket.HasHungUp(server) {
		t.Error("an open link has hung up")
	}
	link.Close()
	if !socket.HasHungUp(server) {
		t.Error("a closed link has not hung up")
	}
}

func TestLocalUserWithoutPassword(t *testing.T) {
	broker := newRecordingBroker()
	d := localDialer(t, broker, "PLAIN")
	for _, linkUser := range []string{"", "alice"} {
		if err := tryDial(t, d, linkUser, "amqp://alice@"); err != nil {
			t.Fatal(err)
		}
		if got := <-broker.sessionUsers; got.Name != "alice" || got.Rights != nil {
			t.Errorf("the link of %q runs as %+v", linkUser, got)
		}
	}
	wantError(t, tryDial(t, d, "bob", "amqp://alice@"), "only an administrator's link may name another user")
}

func TestEmptyLocalPasswordIsChecked(t *testing.T) {
	broker := newRecordingBroker()
	wantError(t, tryDial(t, localDialer(t, broker, "PLAIN"), "bob", "amqp://alice:@"), "")
	if len(broker.logins) != 1 {
		t.Error("the link did not log in")
	}
}

func TestRestrictedLocalLoginNotLoopback(t *testing.T) {
	broker := newRecordingBroker()
	if err := tryDial(t, localDialer(t, broker, "PLAIN"), "alice", "amqp://guest:guest@"); err != nil {
		t.Fatal(err)
	}
	if got := <-broker.logins; got.User != "guest" || got.Loopback {
		t.Errorf("got %+v", got)
	}
}

func TestUnspecifiedAddressWithZoneRejected(t *testing.T) {
	ln, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skip("the machine has no IPv6")
	}
	amqptest.Serve(t, newRecordingBroker(), amqptest.Config{}, func(unused net.Listener) net.Listener {
		unused.Close()
		return ln
	})
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	wantError(t, tryDial(t, newDialer(Rules{}), "alice", "amqp://[::%25lo]:"+port), "only an administrator's link")
}
