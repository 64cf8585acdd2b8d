package limit

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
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
	large := make([]byte, 64<<10)
	srv := &http.Server{ConnContext: s.listener.ConnContext, Handler: s.listener.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == "protected" {
			Protect(r)
		}
		io.Copy(io.Discard, r.Body)
		switch r.URL.Path {
		case "/work":
			<-s.done
		case "/large":
			w.Write(large)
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
func (s *testServer) send(text string, then ...func(net.Conn)) net.Conn {
	client, ours := net.Pipe()
	s.t.Cleanup(func() { client.Close() })
	s.pipes <- ours
	go func() {
		io.WriteString(client, text)
		for _, do := range then {
			do(client)
		}
	}()
	return client
}

func (s *testServer) open() int {
	s.listener.mu.Lock()
	defer s.listener.mu.Unlock()
	return len(s.listener.conns)
}

func get(path string) string { return "GET " + path + " HTTP/1.1\r\nHost: x\r\n\r\n" }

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
	wait := func(net.Conn) {}
	drip := func(c net.Conn) {
		for err := error(nil); err == nil; _, err = c.Write([]byte("a")) {
			time.Sleep(evictionGracePeriod / 10)
		}
	}
	for name, kind := range map[string]struct {
		sends string
		then  func(net.Conn)
	}{
		"silent":           {"", wait},
		"dripping headers": {"GET / HTTP/1.1\r\nA: ", drip},
		"stalled body":     {partialRequest, wait},
		"dripping body":    {partialRequest, drip},
		"idle":             {get("/"), func(c net.Conn) { io.Copy(io.Discard, c) }},
		"not reading":      {get("/large"), wait},
		"protected":        {get("/large?protected"), wait},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const limit = 8
				s := startServer(t, Options{Connections: limit})
				for range 3 * limit {
					s.send(kind.sends, kind.then)
				}
				time.Sleep(time.Second)
				began := time.Now()
				readResponse(t, s.send(get("/")))
				if took := time.Since(began); took > 0 || s.open() != limit {
					t.Errorf("the response took %v with %d open connections, want no time and %d", took, s.open(), limit)
				}
			})
		})
	}
}

func TestActiveRequestIsNotEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startServer(t, Options{Connections: 1})
		working, next := s.send(get("/work")), s.send(get("/"))
		time.Sleep(time.Minute)
		close(s.done)
		readResponse(t, working)
		readResponse(t, next)
	})
}

func TestIdleConnectionEvictedBeforeDownload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startServer(t, Options{Connections: 2})
		download := s.send(get("/large"))
		time.Sleep(time.Second)
		s.send("")
		time.Sleep(time.Second)
		readResponse(t, s.send(get("/")))
		if _, err := io.Copy(io.Discard, readResponse(t, download).Body); err != nil {
			t.Error(err)
		}
	})
}

func TestProtectedDownloadIsNotEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startServer(t, Options{Connections: 2})
		download := s.send(get("/large?protected"))
		time.Sleep(time.Second)
		s.send("")
		readResponse(t, s.send(get("/")))
		if _, err := io.Copy(io.Discard, readResponse(t, download).Body); err != nil {
			t.Error(err)
		}
	})
}

func TestRequestAndPauseLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startServer(t, Options{Connections: 2, Requests: 2, Pause: 3 * time.Second})
		c := s.send(get("/") + get("/"))
		if first, second := readResponse(t, c), readResponse(t, c); first.Close || !second.Close {
			t.Errorf("closed after the first request: %v, after the second: %v", first.Close, second.Close)
		}
		began := time.Now()
		io.Copy(io.Discard, s.send(partialRequest))
		if time.Since(began) != 3*time.Second {
			t.Errorf("a stalled body was cut off after %v, want 3s", time.Since(began))
		}
	})
}
