package management

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"warren/cluster/port"
	"warren/internal/simtime"
	"warren/management/api"
	"warren/management/managementtest"
	"warren/test/sim/network"
)

// portWithOptions is a port without TLS, with options.
type portWithOptions struct {
	plainPort
	options api.HTTPPort
}

func (c portWithOptions) HTTPOptions() api.HTTPPort { return c.options }

const controlSecret = "of this node"

// serverAddress is an address in a network.
type serverAddress struct {
	network port.Network
	address string
}

// startServer serves the management port until the test ends. In simulated time it uses an in-memory network.
func startServer(t *testing.T, o api.HTTPPort) serverAddress {
	t.Helper()
	node := managementtest.SampleNode()
	node.Secret = controlSecret
	return startServerOf(t, newSource(node), o)
}

func startServerOf(t *testing.T, source Source, o api.HTTPPort) serverAddress {
	t.Helper()
	var host port.Network = port.System{}
	if simtime.Active() {
		host = network.New(1).Host(1)
		t.Cleanup(func() { time.Sleep(time.Minute) }) // let the server see its connections close
	}
	ln, err := host.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	serveErr := make(chan error)
	go func() {
		serveErr <- NewServer(source, "0.1.0", slog.New(slog.DiscardHandler)).Run(ctx, portWithOptions{plainPort{ln}, o})
	}()
	t.Cleanup(func() {
		cancel()
		<-serveErr
	})
	return serverAddress{host, ln.Addr().String()}
}

func dialAndSend(t *testing.T, to serverAddress, text string) net.Conn {
	t.Helper()
	c, err := to.network.Dial(t.Context(), to.address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if _, err := io.WriteString(c, text); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestIdleClientsDoNotBlockProbe(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const probe = "GET /readyz HTTP/1.1\r\nHost: x\r\n\r\n"
		for clients, o := range map[int]api.HTTPPort{600: {}, 300: {ConnectionsMax: 200}} { // the excess fits the listener's backlog
			address := startServer(t, o)
			for range clients {
				dialAndSend(t, address, probe)
			}
			c := dialAndSend(t, address, probe)
			c.SetDeadline(time.Now().Add(idleTimeout / 4))
			if r, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || r.StatusCode != 200 {
				t.Errorf("with options %+v: response = %v, %v; want status 200", o, r, err)
			}
		}
	})
}

func TestAnonymousClientsDoNotEvictOperator(t *testing.T) {
	const head = " HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: 2\r\n"
	for request, login := range map[string]string{
		"PUT /api/vhosts/v":       "Basic Z3Vlc3Q6Z3Vlc3Q=",
		"POST " + api.RestorePath: "Bearer " + controlSecret,
	} {
		address := startServer(t, api.HTTPPort{ConnectionsMax: 4})
		operator := dialAndSend(t, address, request+head+"Expect: 100-continue\r\nAuthorization: "+login+"\r\n\r\n")
		responses := bufio.NewReader(operator)
		if r, err := http.ReadResponse(responses, nil); err != nil || r.StatusCode != http.StatusContinue {
			t.Fatalf("%s: got %v, %v, want 100 Continue", request, r, err)
		}
		for range 8 {
			dialAndSend(t, address, "POST "+sessionPath+head+"\r\n{")
		}
		if _, err := http.ReadResponse(bufio.NewReader(dialAndSend(t, address, "GET /readyz HTTP/1.1\r\nHost: x\r\n\r\n")), nil); err != nil {
			t.Fatal(err)
		}
		io.WriteString(operator, "{}")
		if _, err := http.ReadResponse(responses, nil); err != nil {
			t.Errorf("%s: read response: %v", request, err)
		}
	}
}

func TestRequestTimeoutClosesIdleConnection(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		address := startServer(t, api.HTTPPort{RequestTimeout: 50 * time.Millisecond})
		for _, text := range []string{"GET /readyz HTTP/1.1\r\n", "GET /readyz HTTP/1.1\r\nHost: x\r\n\r\n"} {
			c := dialAndSend(t, address, text)
			c.SetDeadline(time.Now().Add(headerTimeout - time.Second))
			if _, err := io.Copy(io.Discard, c); err != nil {
				t.Errorf("read after sending %q: %v, want the server to close the connection", text, err)
			}
		}
	})
}

func TestPortBodyLimit(t *testing.T) {
	for _, tt := range []struct {
		limit, size int
		refused     bool
	}{{100, 200, true}, {100, 50, false}, {0, 10_000_100, true}, {11_000_000, 10_000_100, false}} {
		w := requestViaPort(t, managementtest.SampleNode(), api.HTTPPort{BodyBytesMax: tt.limit}, "PUT", "/api/vhosts/v", "{}"+strings.Repeat(" ", tt.size))
		if refused := w.Code == 400 && strings.Contains(w.Body.String(), "too large"); refused != tt.refused {
			t.Errorf("%+v: unexpected response %d %s", tt, w.Code, w.Body)
		}
	}
}

func TestResponseCompression(t *testing.T) {
	for _, disabled := range []bool{false, true} {
		address := startServer(t, api.HTTPPort{NoCompression: disabled})
		for path, isLarge := range map[string]bool{"/api/connections": true, "/metrics": true, "/metrics/per-object": true, "/api/whoami": false} {
			r, err := http.Get("http://guest:guest@" + address.address + path)
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(r.Body)
			r.Body.Close()
			isComplete := json.Valid(body) || strings.HasSuffix(string(body), "\n")
			if err != nil || r.StatusCode != 200 || !isComplete || r.Uncompressed != (isLarge && !disabled) {
				t.Errorf("%s, compression disabled: %v: status %d, %d bytes, compressed: %v, %v", path, disabled, r.StatusCode, len(body), r.Uncompressed, err)
			}
		}
	}
}

// requestViaPort sends a local request as guest to a port with the given options.
func requestViaPort(t *testing.T, n *managementtest.Node, o api.HTTPPort, method, path, body string, header ...string) *httptest.ResponseRecorder {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), method, "http://example.com"+path, strings.NewReader(body))
	r.RemoteAddr = localAddr
	r.SetBasicAuth("guest", "guest")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	withMountPaths(NewServer(newSource(n), "0.1.0", slog.New(slog.DiscardHandler)).handler, &o).ServeHTTP(w, r)
	return w
}

func TestPathPrefix(t *testing.T) {
	for _, tt := range []struct {
		prefix, path string
		code         int
		location     string
	}{
		{"/a/mq", "/a/mq/", 200, ""}, {"/a/mq", "/a/mq/api/vhosts/%2F", 200, ""}, {"/a/mq", "/a/mq/page/v/app.js", 200, ""}, {"/a/mq", "/a/mq/readyz", 200, ""},
		{"/a/mq", "/", 200, ""}, {"/a/mq", "/api/whoami", 200, ""}, {"/a/mq", "/metrics", 200, ""}, {"/a/mq", statusPath, 200, ""},
		{"/a/mq", "/a/mq?x=1", 302, "./mq/?x=1"}, {"/a/mq", "/a/mqx/", 404, ""}, {"/a/mq", "/a/mq" + signInCallbackPath, 303, "./../../?login=again"},
		{"/a/mq", "/a/mq/metrics", 404, ""}, {"/a/mq", "/a/mq" + statusPath, 403, ""}, {"/a/mq", "/a/mq/page/../metrics", 307, "./../../metrics"},
		{"/api", "/api/whoami", 200, ""}, {"/api", "/api/api/whoami", 200, ""}, {"/a b", "/a%20b/api/whoami", 200, ""},
		{"", "//api/whoami", 200, ""}, {"", "/m/x", 200, ""}, {"", "/m/x/per-object", 200, ""}, {"", "/m/xy", 404, ""},
	} {
		w := requestViaPort(t, managementtest.SampleNode(), api.HTTPPort{PathPrefix: tt.prefix, MetricsPath: "/m/x"}, "GET", tt.path, "", "Accept", "text/html")
		if got := w.Header().Get("Location"); w.Code != tt.code || got != tt.location {
			t.Errorf("%s with the prefix %q: %d %q, want %d %q", tt.path, tt.prefix, w.Code, got, tt.code, tt.location)
		}
	}
}

func TestBrowserPathRestoresOnlySlashes(t *testing.T) {
	for _, tt := range []struct{ received, reported, want string }{
		{"/api/queues/q", "/mq/ api/queues/%2F/q", "/api/queues/%2F/q"},
		{"/api/queues///a/b", "/mq/ api/queues/%2F/a%2Fb", "/api/queues/%2F/a%2Fb"},
		{"/api/queues/q", "/mq/ api/users/q", "/api/queues/q"},
		{"/api/queues/q", "/mq/ api/queues/%zz/q", "/api/queues/q"},
		{"/api/warren//status", "/ api/warren/status", "/api/warren//status"},
	} {
		r := httptest.NewRequestWithContext(t.Context(), "GET", tt.received, nil)
		r.Header.Set(pathHeader, tt.reported)
		if got := withBrowserPath(r).URL.EscapedPath(); got != tt.want {
			t.Errorf("%s with %q: %s, want %s", tt.received, tt.reported, got, tt.want)
		}
	}
}
