package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"warren/management/api"
)

// errOtherServer means that the server at the address in a control file is not the node that wrote the file.
var errOtherServer = errors.New("another server has the node's address")

// openVerified is like openOne, but ensures that a node from a data directory is the one that responds. A command
// that carries the node's secret needs no check. Health checks and logins do, because other nodes accept them too.
func (n *Nodes) openVerified(ctx context.Context, node Node, method, path string, body []byte) (io.ReadCloser, error) {
	if node.Secret == "" || isAddress(n.Wanted) {
		return n.openOne(ctx, node, method, path, body)
	}
	if method == http.MethodPost && n.User == "" {
		response, err := n.openOne(ctx, node, method, path, body)
		if errors.Is(err, errLoginRefused) {
			return nil, errOtherServer
		}
		return response, err
	}
	if err := n.checkIdentity(ctx, node); err != nil {
		return nil, err
	}
	return n.openOne(ctx, node, method, path, body)
}

// checkIdentity sends an empty command with the node's secret. Nodes of all versions check the secret first, and
// then reject the command with an exit code, even while they start.
func (n *Nodes) checkIdentity(ctx context.Context, node Node) error {
	withoutLogin := Nodes{Dialer: n.Dialer, pool: n.pool}
	response, err := withoutLogin.openOne(ctx, node, http.MethodPost, api.ControlPath, []byte("{}"))
	if err == nil {
		response.Close()
		return errOtherServer
	}
	e, responded := errors.AsType[*Error](err)
	switch {
	case responded && (e.refused || e.unavailable):
		return nil
	case responded, errors.Is(err, errLoginRefused):
		return errOtherServer
	}
	return err
}

// errAddressTaken explains errOtherServer.
func (n *Nodes) errAddressTaken(node Node) error {
	text := fmt.Sprintf("Error:\nthe node %s in %s is not running: another server has its address %s", node.Name, n.DataDir, node.displayURL())
	return &Error{Exit: api.ExitUnavailable, Text: text, Down: true, loginRefused: n.User == ""}
}
