package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"warren/internal/safetext"
	"warren/internal/textfile"
	"warren/management/api"
)

const (
	responseBytesMax = 64 << 20 // limit on a response body, except for a command's reply
	controlBytesMax  = 64 << 10 // limit on a control file
	// fallbackURL is the address of a local node on RabbitMQ's default port.
	fallbackURL = "http://127.0.0.1:15672"
	// identityFile exists in every node's data directory, even if the node is stopped (cluster/identity).
	identityFile = "node.json"
)

// Nodes is a client for the node that the CLI's options select. It holds those options and the credentials.
type Nodes struct {
	Wanted         string // the target's node name or HTTP address; "" for the local node
	DataDir        string // a node's data directory, or the parent of several
	User, Password string // an administrator's login; "" to use the secret in the data directory
	// OnlyDataDir means that the user chose DataDir, so the default address is not tried if no node runs there.
	OnlyDataDir bool
	// Transport, if set, replaces HTTP for Send, Alive and Ready. It carries its own credentials.
	Transport Transport
	// Dialer, if set, opens the connections for HTTP in place of the operating system.
	Dialer Dialer
	// Tunneled means that Dialer opens tunnels to the wanted node, which need no credentials (api.TunnelProtocol).
	Tunneled bool
	// Resolve, if set, is called before each request, and returns the client that sends it.
	Resolve func() (*Nodes, error)

	pool *http.Transport // nil if each request has its own connection
}

func (n *Nodes) resolved() (*Nodes, error) {
	if n.Resolve == nil {
		return n, nil
	}
	return n.Resolve()
}

// LacksCredentials reports whether requests to a node would have neither a secret nor a login.
func (n *Nodes) LacksCredentials(node Node) bool {
	return node.Secret == "" && n.User == "" && !node.Remote
}

// Local returns the nodes that have a readable control file in the data directory.
func (n *Nodes) Local() []Node {
	nodes, _ := localNodes(n.DataDir) // Find reports the error
	return nodes
}

// Dialer opens connections, as net.Dialer does.
type Dialer interface {
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// Transport delivers a command, or a GET request for path if command is nil.
type Transport func(ctx context.Context, path string, command *api.Request) (api.Reply, error)

// Node is a candidate target node.
type Node struct {
	Name, URL   string
	Secret      string // from its data directory; "" if that is not accessible
	Alias       string // from its data directory; see api.NodeNames
	Level       int    // from its data directory; see api.ControlFile
	Remote      bool   // it is reached through a tunnel or a Transport
	searchedDir string // the directory in which no node was found, if URL is only the default address
}

// displayURL returns the address for error messages.
func (e Node) displayURL() string {
	if e.Remote {
		return e.Name
	}
	return safetext.URL(e.URL)
}

// Find returns the candidate nodes, the most likely first. A local node is found by the address and secret in
// its data directory.
func (n *Nodes) Find() ([]Node, error) {
	n, err := n.resolved()
	if err != nil {
		return nil, err
	}
	if n.Transport != nil {
		return []Node{{Name: n.Wanted, URL: n.Wanted, Remote: true}}, nil
	}
	if n.Tunneled {
		return []Node{{Name: n.Wanted, URL: "http://localhost", Remote: true}}, nil // the Dialer ignores the address
	}
	local, readErr := localNodes(n.DataDir)
	wanted := n.Wanted
	if wanted != "" && isAddress(wanted) {
		url := normalizeURL(wanted)
		local = slices.DeleteFunc(local, func(l Node) bool { return l.URL != url })
		if len(local) == 0 {
			local = []Node{{URL: url}}
		}
		return local, nil
	}
	if wanted != "" {
		var names []string
		for _, l := range local {
			names = append(names, l.Name)
		}
		if i := slices.Index(names, api.ResolveNodeName(wanted, names...)); i >= 0 {
			return []Node{local[i]}, nil
		}
		prefix, host, _ := strings.Cut(wanted, "@")
		if len(local) == 1 && prefix == "rabbit" && (host == "" || api.IsOwnHostName(host)) {
			return local, nil // scripts for RabbitMQ use this name for the local node
		}
		return nil, n.errNodeNotLocal(names)
	}
	if len(local) > 0 {
		return local, nil
	}
	if readErr != nil && n.OnlyDataDir {
		return nil, Fail(api.ExitUnavailable, "%v (run this as the user that runs the node, or give --node HOST:PORT and a login)", readErr)
	}
	if readErr != nil && n.User == "" {
		return nil, Fail(api.ExitUnavailable, "%v (run this as the user that runs the node)", readErr)
	}
	if _, err := os.Stat(filepath.Join(n.DataDir, identityFile)); err == nil && n.User == "" {
		return nil, errNoNode("the node with the data directory %s is not running", n.DataDir) // do not fall back to another node
	}
	if n.OnlyDataDir {
		return nil, errNoNode("no node is running in %s. Check --data-dir, or give --node HOST:PORT and a login", n.DataDir)
	}
	return []Node{{URL: fallbackURL, searchedDir: n.DataDir}}, nil
}

// localNodes reads the control files in dir and in its subdirectories. `warren server` writes its file to dir
// itself, and `warren up` uses the subdirectories node1, node2 and so on.
func localNodes(dir string) (nodes []Node, readErr error) {
	paths := []string{filepath.Join(dir, api.ControlFileName)}
	entries, _ := os.ReadDir(dir) // reading the first path reports the error
	for _, entry := range entries {
		path := filepath.Join(dir, entry.Name(), api.ControlFileName)
		if _, err := os.Lstat(path); err == nil {
			paths = append(paths, path)
		}
	}
	for _, path := range paths {
		b, err := textfile.Read(path, controlBytesMax)
		if err != nil {
			if !errors.Is(err, os.ErrNotExist) {
				readErr = err
			}
			continue
		}
		var f api.ControlFile
		if err := json.Unmarshal(b, &f); err != nil || f.URL == "" {
			readErr = fmt.Errorf("%s is not a valid control file", path)
			continue
		}
		nodes = append(nodes, Node{Name: f.Node, URL: f.URL, Secret: f.Secret, Alias: f.Alias, Level: f.Level})
	}
	return nodes, readErr
}

// isAddress distinguishes an address from a node name, which has no colon.
func isAddress(s string) bool { return strings.Contains(s, ":") }

func normalizeURL(s string) string {
	if !strings.Contains(s, "://") {
		s = "http://" + s
	}
	return strings.TrimSuffix(s, "/")
}

// Send executes a command on a node.
func (n *Nodes) Send(ctx context.Context, req *api.Request) (reply api.Reply, err error) {
	n, err = n.resolved()
	if err != nil {
		return reply, err
	}
	if n.Transport != nil {
		return n.Transport(ctx, api.ControlPath, req)
	}
	b, err := json.Marshal(req)
	if err != nil {
		return reply, err
	}
	body, node, err := n.open(ctx, http.MethodPost, api.ControlPath, b)
	if err != nil {
		return reply, err
	}
	defer body.Close()
	response, err := io.ReadAll(body) // a list has no maximum length
	if err != nil {
		return reply, describeError(ctx, node, err)
	}
	decoder := json.NewDecoder(bytes.NewReader(response))
	decoder.UseNumber() // a header may have more digits than a float64 holds
	if err := decoder.Decode(&reply); err != nil {
		return reply, Fail(api.ExitSoftware, "the node's response is malformed: %v", err)
	}
	return reply, nil
}

// Alive returns an error if no node responds.
func (n *Nodes) Alive(ctx context.Context) error {
	_, err := n.request(ctx, http.MethodGet, "/healthz", nil)
	return err
}

// Ready returns an error with the reason if the node does not serve clients. api.ReadinessOf returns its code.
func (n *Nodes) Ready(ctx context.Context) error {
	_, err := n.request(ctx, http.MethodGet, "/readyz", nil)
	return err
}

// Status returns an api.Status as JSON, with at most the given number of queues. Local clients need no login.
func (n *Nodes) Status(ctx context.Context, queues int) ([]byte, error) {
	return n.request(ctx, http.MethodGet, "/api/warren/status?queues="+strconv.Itoa(queues), nil)
}

// Get returns a node's response to an administrator's GET request.
func (n *Nodes) Get(ctx context.Context, path string) ([]byte, error) {
	return n.request(ctx, http.MethodGet, path, nil)
}

// Download sends an administrator's request and returns the response as a stream, which the caller must
// close.
func (n *Nodes) Download(ctx context.Context, path string) (io.ReadCloser, error) {
	response, _, err := n.open(ctx, http.MethodPost, path, nil)
	return response, err
}

// Upload posts a body as an administrator, and returns the response.
func (n *Nodes) Upload(ctx context.Context, path string, body []byte) ([]byte, error) {
	return n.request(ctx, http.MethodPost, path, body)
}

// request sends a request to the first reachable node, and returns the response body.
func (n *Nodes) request(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	n, err := n.resolved()
	if err != nil {
		return nil, err
	}
	if n.Transport != nil {
		_, err := n.Transport(ctx, path, nil)
		return nil, err
	}
	response, node, err := n.open(ctx, method, path, body)
	if err != nil {
		return nil, err
	}
	defer response.Close()
	b, err := io.ReadAll(io.LimitReader(response, responseBytesMax))
	return b, describeError(ctx, node, err)
}

// open is like request, but returns the body as a stream, which the caller must close.
func (n *Nodes) open(ctx context.Context, method, path string, body []byte) (response io.ReadCloser, node Node, err error) {
	n, err = n.resolved()
	if err != nil {
		return nil, node, err
	}
	if n.Transport != nil {
		return nil, node, Fail(api.ExitUnavailable, "this command cannot reach %s: run it on that node's machine, or give --node HOST:PORT and a login", n.Wanted)
	}
	nodes, err := n.Find()
	if err != nil {
		return nil, node, err
	}
	var firstErr error
	for _, node := range nodes {
		if method == http.MethodPost && n.LacksCredentials(node) {
			return nil, node, n.errNeedsLogin(ctx, node)
		}
		response, err := n.openVerified(ctx, node, method, path, body)
		switch dialErr := explainDialError(node, err); {
		case dialErr != nil:
			err = dialErr
		case errors.Is(err, errOtherServer):
			err = n.errAddressTaken(node)
		case !errors.Is(err, errLoginRefused):
			return response, node, describeError(ctx, node, err)
		}
		// The request had no effect, so the next node can be tried. A killed node leaves its control file
		// behind, and another node may have taken its address.
		if firstErr == nil {
			firstErr = err
		}
	}
	return nil, nodes[0], describeError(ctx, nodes[0], firstErr)
}

// errLoginRefused means that a node rejected the secret or the user.
var errLoginRefused = errors.New("login refused")

func (n *Nodes) openOne(ctx context.Context, node Node, method, path string, body []byte) (io.ReadCloser, error) {
	// Reject an invalid URL here, because the error of url.Parse would quote the password. If a password
	// contains an unescaped /, ? or #, the URL parses without a user, and the password ends up in another
	// part of it.
	if u, err := url.Parse(node.URL); err != nil || u.User == nil && strings.Contains(node.URL, "@") {
		return nil, Fail(api.ExitUsage, "%s is not an address like http://host:15672", node.displayURL())
	}
	req, err := http.NewRequestWithContext(ctx, method, node.URL+path, bytes.NewReader(body))
	if err != nil {
		return nil, Fail(api.ExitUsage, "%v", err)
	}
	if user := n.User; user != "" {
		req.SetBasicAuth(user, n.Password)
	} else if node.Secret != "" {
		req.Header.Set("Authorization", "Bearer "+node.Secret)
	}
	client := http.Client{
		Transport:     cmp.Or(n.pool, n.newTransport(0)),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // do not send the secret to another host
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, responseBytesMax))
	if err != nil {
		return nil, err
	}
	return nil, responseError(node, resp, text)
}

// describeError converts a request error into a message for the user.
func describeError(ctx context.Context, node Node, err error) error {
	var x *Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &x):
		return x
	case errors.Is(err, errLoginRefused):
		x = errRefused(api.ExitUnavailable, "%s: %v. Check --user, --password and the user's tags, or --data-dir", node.displayURL(), err)
		x.loginRefused = true
		return x
	case ctx.Err() != nil:
		return Fail(api.ExitUnavailable, "%s did not respond in time: check the node, or increase --timeout", node.displayURL())
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return Fail(api.ExitUnavailable, "the certificate of %s is signed by an unknown CA. Add the CA to the system's trust store, "+
			"or on Linux set SSL_CERT_FILE to the CA's certificate file", node.displayURL())
	case isAMQPReply(err):
		return Fail(api.ExitUnavailable, "%s is an AMQP port. Give --node the port of the HTTP API, which is 15672 by default", node.displayURL())
	case isClosedWithoutResponse(err) && node.Secret == "" && !node.Remote: // an address from a data directory is always the right port
		return Fail(api.ExitUnavailable, "%s closed the connection without responding. If this is the cluster port (25672 by default), "+
			"give --node the port of the HTTP API (15672 by default). Otherwise, check the node's log", node.displayURL())
	}
	return Fail(api.ExitUnavailable, "the request to %s failed: %v", node.displayURL(), err)
}

// responseError converts a response other than 200 into an error.
func responseError(node Node, resp *http.Response, body []byte) error {
	var reply struct {
		api.Error
		Status string            `json:"status"` // of a health check
		Code   api.ReadinessCode `json:"code"`
	}
	hasReason := json.Unmarshal(body, &reply) == nil && reply.Reason != ""
	switch {
	case resp.StatusCode == http.StatusUnauthorized:
		return fmt.Errorf("%w: %s", errLoginRefused, reply.Reason)
	case hasReason && reply.Exit != 0 && resp.StatusCode < http.StatusInternalServerError:
		return errRefused(reply.Exit, "%s", reply.Reason)
	case hasReason && reply.Exit != 0:
		return &Error{Exit: reply.Exit, Text: "Error:\n" + reply.Reason, unavailable: true}
	case hasReason:
		text := fmt.Sprintf("Error:\n%s: %s", node.displayURL(), reply.Reason)
		return &Error{Exit: api.ExitUnavailable, Text: text, notReady: api.NotReady(reply.Code, reply.Reason)}
	case resp.StatusCode == http.StatusBadRequest && bytes.Contains(body, []byte("HTTP request to an HTTPS server")): // net/http's message
		address := strings.TrimPrefix(node.displayURL(), "http://")
		return Fail(api.ExitUnavailable, "%s is a TLS port. Use --node https://%s", address, address)
	}
	return Fail(api.ExitUnavailable, "%s responded with %s: %s", node.displayURL(), resp.Status, strings.TrimSpace(string(body)))
}
