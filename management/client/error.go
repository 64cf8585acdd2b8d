package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"warren/management/api"
)

// Error ends a CLI command with an exit code (sysexits.h, as in rabbitmqctl) and a text that is printed
// verbatim.
type Error struct {
	Exit         int
	Text         string
	Down         bool // no node was reachable
	refused      bool // a node received the request and rejected it
	loginRefused bool
	unavailable  bool  // a node received the request, and cannot serve it now
	notReady     error // the api.ReadinessError of a failed health check
}

// IsRefusal reports whether a node has rejected a request or its login, so that a retry would fail too.
func IsRefusal(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.refused
}

// IsLoginRefusal reports whether a node has rejected the user or the secret of a request.
func IsLoginRefusal(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.loginRefused
}

// errRefused returns an Error for a request that a node has rejected.
func errRefused(exit int, format string, args ...any) *Error {
	return &Error{Exit: exit, Text: "Error:\n" + fmt.Sprintf(format, args...), refused: true}
}

// Refusal returns an Error for a request that is not sent, and that is not worth a retry.
func Refusal(format string, args ...any) error {
	return errRefused(api.ExitUnavailable, format, args...)
}

func (e *Error) Error() string { return e.Text }

// Unwrap returns the api.ReadinessError of a node that is not ready, or nil.
func (e *Error) Unwrap() error { return e.notReady }

// Fail returns an Error whose text has the prefix "Error:".
func Fail(exit int, format string, args ...any) error {
	return &Error{Exit: exit, Text: "Error:\n" + fmt.Sprintf(format, args...)}
}

func errNoNode(format string, args ...any) error {
	return &Error{Exit: api.ExitUnavailable, Text: "Error:\n" + fmt.Sprintf(format, args...), Down: true}
}

// errNodeNotLocal explains that no running node in the data directory has the wanted name.
func (n *Nodes) errNodeNotLocal(running []string) error {
	host, foundHint := "HOST", ""
	if _, after, ok := strings.Cut(n.Wanted, "@"); ok && after != "" {
		host = after
	}
	if len(running) > 0 {
		foundHint = " (found " + strings.Join(running, ", ") + ")"
	}
	return errNoNode("no running node named %s has its data in %s%s.\n"+
		"For a node on this machine, give its --data-dir. For a node on another machine, use --node %s:15672 with --user and --password.",
		n.Wanted, n.DataDir, foundHint, host)
}

// explainDialError explains a failure to connect to a node. It returns nil for any other error.
func explainDialError(node Node, err error) error {
	var dial *net.OpError
	if !errors.As(err, &dial) || dial.Op != "dial" {
		return nil
	}
	hint := ""
	if node.searchedDir != "" {
		dir, _ := filepath.Abs(node.searchedDir) // "" if the working directory is gone
		hint = fmt.Sprintf("\nThis default address was tried because no data directory of a running node was found at %s. "+
			"If the node's data is elsewhere, give --data-dir.", cmp.Or(dir, node.searchedDir))
	}
	return errNoNode("no node at %s: is it running? (%v)%s", node.displayURL(), dial.Err, hint)
}

// isAMQPReply reports whether a server replied to an HTTP request with AMQP's protocol header. net/http
// has no error type for a malformed response, but quotes its beginning.
func isAMQPReply(err error) bool { return err != nil && strings.Contains(err.Error(), `"AMQP\x00`) }

// isClosedWithoutResponse reports whether a server closed the connection instead of responding, as a cluster
// port does.
func isClosedWithoutResponse(err error) bool {
	var request *url.Error
	var op *net.OpError
	return errors.As(err, &request) && !request.Timeout() && (errors.Is(err, io.EOF) || errors.As(err, &op) && op.Op == "read")
}

// probeTimeout is how long errNeedsLogin waits for a node's health endpoint.
const probeTimeout = time.Second

// errNeedsLogin returns the error for a command that has no credentials for a node. It probes the address
// first, and reports a wrong address instead, because credentials would not help in that case.
func (n *Nodes) errNeedsLogin(ctx context.Context, node Node) error {
	probe, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	body, err := n.openOne(probe, node, http.MethodGet, "/healthz", nil)
	if err == nil {
		body.Close()
	}
	if isAMQPReply(err) || isClosedWithoutResponse(err) {
		return describeError(ctx, node, err)
	}
	if dialErr := explainDialError(node, err); dialErr != nil {
		return dialErr
	}
	return Fail(api.ExitUnavailable, "this command needs a login to the node at %s, and that node's data directory was not found in %s.\n"+
		"Give --data-dir, which needs no password, or --user and --password of an administrator.", node.displayURL(), n.DataDir)
}
