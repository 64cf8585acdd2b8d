package local

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// controlFileName is the file in a cluster's directory that only the cluster's owner can read. Its secret
// authorizes requests to the process that runs the cluster.
const controlFileName = "up.json"

const (
	requestBytesMax  = 4 << 10
	responseBytesMax = 256 << 10
	headerTimeout    = 10 * time.Second
)

type controlFile struct {
	Address string `json:"address"`
	Secret  string `json:"secret"`
}

// request asks for an action on some nodes.
type request struct {
	Action string   `json:"action"`
	Nodes  []string `json:"nodes"`

	result chan error // cap 1
}

// controlServer passes the requests of `warren local` to Cluster.Watch, except those for the status.
type controlServer struct {
	http     http.Server
	path     string // of the control file
	secret   string
	requests chan request
	status   func(context.Context) []nodeStatus
}

func startControlServer(dir string, status func(context.Context) []nodeStatus) (*controlServer, error) {
	s := &controlServer{path: filepath.Join(dir, controlFileName), secret: rand.Text(), requests: make(chan request), status: status}
	s.http.Handler, s.http.ReadHeaderTimeout = s, headerTimeout
	ln, err := net.Listen("tcp", loopback(0))
	if err != nil {
		return nil, err
	}
	if err := s.writeFile(ln.Addr().String()); err != nil {
		ln.Close()
		return nil, err
	}
	go s.http.Serve(ln) // ends with close
	return s, nil
}

// writeFile replaces the control file, so it does not inherit the permissions of an existing one.
func (s *controlServer) writeFile(address string) error {
	f, err := os.CreateTemp(filepath.Dir(s.path), controlFileName) // with mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	if err := errors.Join(json.NewEncoder(f).Encode(controlFile{address, s.secret}), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), s.path)
}

func (s *controlServer) close() {
	os.Remove(s.path)
	s.http.Close()
}

// ServeHTTP responds when the request has taken effect.
func (s *controlServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+s.secret)) != 1 {
		http.Error(w, "only the user who started the cluster may control it", http.StatusForbidden)
		return
	}
	q := request{result: make(chan error, 1)}
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, requestBytesMax)).Decode(&q); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if q.Action == statusAction {
		_ = json.NewEncoder(w).Encode(s.status(r.Context())) // the client may have left
		return
	}
	select {
	case s.requests <- q:
		if err := <-q.result; err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
		}
	case <-r.Context().Done():
		http.Error(w, "the request was canceled", http.StatusServiceUnavailable)
	}
}

// send has the cluster in dir carry out a request, and returns its response.
func send(ctx context.Context, dir string, q request) ([]byte, error) {
	path := filepath.Join(dir, controlFileName)
	notRunning := fmt.Errorf("no \"warren up\" is running in %s: give the cluster's directory with --data-dir", dir)
	b, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, notRunning
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("only the user who started the cluster may control it: %w", err)
	case err != nil:
		return nil, err
	}
	var file controlFile
	if err := json.Unmarshal(b, &file); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	body, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+file.Address, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	req.Header.Set("Authorization", "Bearer "+file.Secret)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, notRunning
	}
	defer resp.Body.Close()
	response, err := io.ReadAll(io.LimitReader(resp.Body, responseBytesMax))
	if resp.StatusCode != http.StatusOK {
		return nil, errors.New(strings.TrimSpace(string(response)))
	}
	return response, err
}
