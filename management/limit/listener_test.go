package limit

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"warren/internal/simtime"
)

// pipeListener is an in-memory listener.
type pipeListener chan net.Conn

func (p pipeListener) Accept() (net.Conn, error) {
	if c, ok := <-p; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (p pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func (p pipeListener) Close() error {
	close(p)
	return nil
}

// testServer is a server whose path /work waits for done, and whose path /large has a large response. The
// query ?protected protects a connection.
type testServer struct {
	t        *testing.T
	listener *Listener
	pipes    pipeListener
	done     chan struct{}
}

func startServer(t *testing.T, o Options) *testServer {
	s := &testServer{t: t, pipes: make(pipeListener, 1000), done: make(chan struct{})}
	s.listener = NewListener(s.pipes, o)
	largeBody := make([]byte, 64<<10)
	srv := &http.Server{ConnContext: s.listener.ConnContext, Handler: s.listener.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == "protected" {
			Protect(r)
		}
		io.Copy(io.Discard, r.Body)
		switch r.URL.Path {
		case "/work":
			<-s.done
		case "/large":
			w.Write(largeBody)
		}
	}))}
	go srv.Serve(s.listener)
	t.Cleanup(func() {
		srv.Close()
		time.Sleep(time.Second) // let slow clients notice the close
	})
	return s
}

// send opens a connection. In the background it writes text and then calls the functions.
func (s *testServer) send(text string, followUps ...func(net.Conn)) net.Conn {
	client, serverConn := net.Pipe()
	s.t.Cleanup(func() { client.Close() })
	s.pipes <- serverConn
	go func() {
		io.WriteString(client, text)
		for _, followUp := range followUps {
			followUp(client)
		}
	}()
	return client
}

func (s *testServer) openConnections() int {
	s.listener.mu.Lock()
	defer s.listener.mu.Unlock()
	return len(s.listener.conns)
}

func getRequest(path string) string { return "GET " + path + " HTTP/1.1\r\nHost: x\r\n\r\n" }

func readResponse(t *testing.T, c net.Conn) *http.Response {
	t.Helper()
	r, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

const partialRequest = "PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n\r\n{"

func TestSlowClientsAreEvicted(t *testing.T) {
	doNothing := func(net.Conn) {}
	writeSlowly := func(c net.Conn) {
		for err := error(nil); err == nil; _, err = c.Write([]byte("a")) {
			time.Sleep(evictionGracePeriod / 10)
		}
	}
	for name, client := range map[string]struct {
		request  string
		followUp func(net.Conn)
	}{
		"silent":       {"", doNothing},
		"slow headers": {"GET / HTTP/1.1\r\nA: ", writeSlowly},
		"stalled body": {partialRequest, doNothing},
		"slow body":    {partialRequest, writeSlowly},
		"idle":         {getRequest("/"), func(c net.Conn) { io.Copy(io.Discard, c) }},
		"not reading":  {getRequest("/large"), doNothing},
		"protected":    {getRequest("/large?protected"), doNothing},
	} {
		t.Run(name, func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				const limit = 8
				s := startServer(t, Options{Connections: limit})
				for range 3 * limit {
					s.send(client.request, client.followUp)
				}
				time.Sleep(time.Second)
				start := time.Now()
				readResponse(t, s.send(getRequest("/")))
				if elapsed := time.Since(start); elapsed > 0 || s.openConnections() != limit {
					t.Errorf("the response took %v with %d open connections, want no time and %d", elapsed, s.openConnections(), limit)
				}
			})
		})
	}
}

func TestActiveRequestIsNotEvicted(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		s := startServer(t, Options{Connections: 1})
		activeConn, nextConn := s.send(getRequest("/work")), s.send(getRequest("/"))
		time.Sleep(time.Minute)
		close(s.done)
		readResponse(t, activeConn)
		readResponse(t, nextConn)
	})
}

func TestIdleConnectionEvictedBeforeDownload(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		s := startServer(t, Options{Connections: 2})
		download := s.send(getRequest("/large"))
		time.Sleep(time.Second)
		s.send("")
		time.Sleep(time.Second)
		readResponse(t, s.send(getRequest("/")))
		if _, err := io.Copy(io.Discard, readResponse(t, download).Body); err != nil {
			t.Error(err)
		}
	})
}

func TestProtectedDownloadIsNotEvicted(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		s := startServer(t, Options{Connections: 2})
		download := s.send(getRequest("/large?protected"))
		time.Sleep(time.Second)
		s.send("")
		readResponse(t, s.send(getRequest("/")))
		if _, err := io.Copy(io.Discard, readResponse(t, download).Body); err != nil {
			t.Error(err)
		}
	})
}

func TestRequestAndPauseLimits(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		s := startServer(t, Options{Connections: 2, Requests: 2, Pause: 3 * time.Second})
		c := s.send(getRequest("/") + getRequest("/"))
		if first, second := readResponse(t, c), readResponse(t, c); first.Close || !second.Close {
			t.Errorf("closed after the first request: %v, after the second: %v", first.Close, second.Close)
		}
		start := time.Now()
		io.Copy(io.Discard, s.send(partialRequest))
		if time.Since(start) != 3*time.Second {
			t.Errorf("a stalled body was cut off after %v, want 3s", time.Since(start))
		}
	})
}
