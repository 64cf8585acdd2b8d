package client

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"

	"warren/management/api"
)

// The reasons, other than an Error, for which a node opens no tunnel.
var (
	ErrNoTunnels = errors.New("the node's version takes no commands from other nodes")
	ErrNoSecret  = errors.New("the node has no cluster secret")
)

// OpenTunnel asks a local node for a tunnel to another node. The query is that of api.TunnelProtocol.
func (e Node) OpenTunnel(ctx context.Context, query url.Values) (net.Conn, error) {
	req, err := http.NewRequest(http.MethodPost, e.URL+api.ControlPath+"?"+query.Encode(), nil)
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Authorization": {"Bearer " + e.Secret}, "Connection": {"Upgrade"}, "Upgrade": {api.TunnelProtocol}}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", req.URL.Host)
	if err != nil {
		return nil, describeError(ctx, e, err)
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err := e.upgrade(conn, req); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func (e Node) upgrade(conn net.Conn, req *http.Request) error {
	if err := req.Write(conn); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), req) // nothing follows until the next request
	if err != nil {
		return err
	}
	switch resp.StatusCode {
	case http.StatusSwitchingProtocols:
		return nil
	case http.StatusNotImplemented, http.StatusBadRequest: // to an older node, the request is a malformed command
		return ErrNoTunnels
	case http.StatusPreconditionFailed:
		return ErrNoSecret
	}
	text, _ := io.ReadAll(io.LimitReader(resp.Body, controlBytesMax)) // the status suffices
	err = responseError(e, resp, text)
	if failure, ok := errors.AsType[*Error](err); ok {
		failure.Down = resp.StatusCode == http.StatusBadGateway
	}
	return err
}
