package management

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"

	"warren/management/api"
	"warren/management/client"
)

// Tunnels is what a node provides for the commands that other machines run on it, and it on them.
type Tunnels interface {
	// Dial opens a tunnel to the member with an ID, or else to a cluster port. Its errors are those of
	// client.Node.OpenTunnel.
	Dial(ctx context.Context, member, address string) (net.Conn, error)
	Names() api.NodeNames
	// ReadPlugins and WritePlugins implement api.PluginsFilePath.
	ReadPlugins() ([]byte, error)
	WritePlugins(text []byte) error
}

// tunneledKey marks the context of a request that arrived through a tunnel.
type tunneledKey struct{}

func isTunneled(r *http.Request) bool { return r.Context().Value(tunneledKey{}) != nil }

// RunTunnels serves tunnels until ctx ends. ln must yield only connections whose peers may control the node.
func (s *Server) RunTunnels(ctx context.Context, ln Port) error {
	return serve(ctx, ln, http.HandlerFunc(s.serveTunneled), writeTimeout, s.log)
}

func (s *Server) serveTunneled(w http.ResponseWriter, r *http.Request) {
	r = r.WithContext(context.WithValue(r.Context(), tunneledKey{}, true))
	switch r.URL.Path {
	case api.NamesPath:
		writeJSON(w, http.StatusOK, s.source.Tunnels.Names())
	case api.PluginsFilePath:
		s.requireControlAccess(s.servePluginsFile)(w, r)
	default:
		s.handler.ServeHTTP(w, r)
	}
}

func (s *Server) servePluginsFile(w http.ResponseWriter, r *http.Request, o *operator) {
	if !o.Has("administrator") {
		writeUnauthorized(w, r, "Not administrator user")
		return
	}
	text, err := s.accessPluginsFile(w, r)
	if err != nil {
		writeControlError(w, http.StatusBadRequest, api.Refused(api.ExitSoftware, "%v", err))
		return
	}
	w.Write(text) // fails only if the client disconnected
}

func (s *Server) accessPluginsFile(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	if r.Method != http.MethodPost {
		return s.source.Tunnels.ReadPlugins()
	}
	text, err := io.ReadAll(http.MaxBytesReader(w, r.Body, smallRequestBytesMax))
	if err != nil {
		return nil, err
	}
	return nil, s.source.Tunnels.WritePlugins(text)
}

// forwardTunnel connects a local command line to another node. No login suffices, not even an administrator's,
// because the restrictions of users do not apply in a tunnel.
func (s *Server) forwardTunnel(w http.ResponseWriter, r *http.Request) {
	if r.Context().Value(userRequestKey{}) != nil || isTunneled(r) {
		writeUnauthorized(w, r, "A tunnel needs the secret in the node's data directory")
		return
	}
	query := r.URL.Query()
	remote, err := s.source.Tunnels.Dial(r.Context(), query.Get("member"), query.Get("address"))
	if err != nil {
		writeControlError(w, tunnelStatus(err), api.Refused(api.ExitUnavailable, "%v", err))
		return
	}
	defer remote.Close()
	local, _, err := http.NewResponseController(w).Hijack() // also clears the deadlines: the other node has its own
	if err != nil {
		writeControlError(w, http.StatusInternalServerError, api.Refused(api.ExitSoftware, "%v", err))
		return
	}
	defer local.Close()
	_, err = io.WriteString(local, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+api.TunnelProtocol+"\r\n\r\n")
	if err == nil {
		copyBothWays(local, remote)
	}
}

func tunnelStatus(err error) int {
	failure, ok := errors.AsType[*client.Error](err)
	switch {
	case errors.Is(err, client.ErrNoTunnels):
		return http.StatusNotImplemented
	case errors.Is(err, client.ErrNoSecret):
		return http.StatusPreconditionFailed
	case ok && failure.Down:
		return http.StatusBadGateway
	}
	return http.StatusServiceUnavailable
}

// copyBothWays returns once either connection has ended. Their peers report any failure.
func copyBothWays(a, b net.Conn) {
	var wg sync.WaitGroup
	wg.Go(func() {
		_, _ = io.Copy(a, b)
		a.Close()
	})
	_, _ = io.Copy(b, a)
	b.Close()
	wg.Wait()
}
