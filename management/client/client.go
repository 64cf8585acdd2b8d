package client

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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
	responseBytesMax = 64 << 20 // of an answer that are read
	controlBytesMax  = 64 << 10 // of a control file
	// fallbackURL is where a node on RabbitMQ's ports is.
	fallbackURL = "http://127.0.0.1:15672"
	// identityFile is in every node's data folder, whether it runs or not (cluster/identity).
	identityFile = "node.json"
)

// Nodes says which node is meant, and who asks it.
type Nodes struct {
	Wanted         string // the name of a node, or the address of its HTTP side; "" for the one on this machine
	DataDir        string // of a node, or a folder that such folders are in
	User, Password string // an administrator; "" for who can read the node's data folder
}

// Node is a node that may be meant.
type Node struct {
	Name, URL string
	Secret    string // of its data folder; "" if it is out of reach
	searched  string // the directory in which no node was found, if URL is only the default address
}

// displayURL is the address for messages.
func (e Node) displayURL() string { return safetext.URL(e.URL) }

// Find finds the nodes that may be meant, the likeliest first. A node on
// this machine left its address and a secret in its data directory.
func (n *Nodes) Find() ([]Node, error) {
	local, problem := localNodes(n.DataDir)
	wanted := n.Wanted
	if wanted != "" && isAddress(wanted) {
		url := addressOf(wanted)
		local = slices.DeleteFunc(local, func(l Node) bool { return l.URL != url })
		if len(local) == 0 {
			local = []Node{{URL: url}}
		}
		return local, nil
	}
	if wanted != "" {
		var names []string
		for _, l := range local {
			if l.Name == wanted {
				return []Node{l}, nil
			}
			names = append(names, l.Name)
		}
		if len(local) == 1 && (wanted == "rabbit" || strings.HasPrefix(wanted, "rabbit@")) {
			return local, nil // as scripts call the one on this machine
		}
		return nil, n.notLocal(names)
	}
	if len(local) > 0 {
		return local, nil
	}
	if problem != nil && n.User == "" {
		return nil, Fail(api.ExitUnavailable, "%v (run this as the user that runs the node)", problem)
	}
	if _, err := os.Stat(filepath.Join(n.DataDir, identityFile)); err == nil && n.User == "" {
		return nil, errNoNode("the node with the data directory %s is not running", n.DataDir) // and another one is not meant
	}
	return []Node{{URL: fallbackURL, searched: n.DataDir}}, nil
}

// localNodes reads the control files in dir, or in the folders in it: `warren
// up` keeps node1, node2, ... in one folder, and `warren server` has its own
// next to them.
func localNodes(dir string) (found []Node, problem error) {
	paths := []string{filepath.Join(dir, api.ControlFileName)}
	if below, err := filepath.Glob(filepath.Join(dir, "*", api.ControlFileName)); err == nil {
		paths = append(paths, below...)
	}
	for _, path := range paths {
		b, err := textfile.Read(path, controlBytesMax)
		if err != nil {
			if !errors.Is(err, os.ErrNotExist) {
				problem = err
			}
			continue
		}
		var f api.ControlFile
		if err := json.Unmarshal(b, &f); err != nil || f.URL == "" {
			problem = fmt.Errorf("%s is not a valid control file", path)
			continue
		}
		found = append(found, Node{Name: f.Node, URL: f.URL, Secret: f.Secret})
	}
	return found, problem
}

// isAddress tells addresses from nodes' names, which have no colon.
func isAddress(s string) bool { return strings.Contains(s, ":") }

func addressOf(s string) string {
	if !strings.Contains(s, "://") {
		s = "http://" + s
	}
	return strings.TrimSuffix(s, "/")
}

// Send has a node carry a command out.
func (n *Nodes) Send(ctx context.Context, req *api.Request) (reply api.Reply, err error) {
	b, err := json.Marshal(req)
	if err != nil {
		return reply, err
	}
	response, err := n.request(ctx, http.MethodPost, api.ControlPath, b)
	if err != nil {
		return reply, err
	}
	decoder := json.NewDecoder(bytes.NewReader(response))
	decoder.UseNumber() // a header may have more digits than a float
	if err := decoder.Decode(&reply); err != nil {
		return reply, Fail(api.ExitSoftware, "the node's response is malformed: %v", err)
	}
	return reply, nil
}

// Alive fails if no process of a node answers.
func (n *Nodes) Alive(ctx context.Context) error {
	_, err := n.request(ctx, http.MethodGet, "/healthz", nil)
	return err
}

// Ready fails if the node does not serve clients, and says why.
func (n *Nodes) Ready(ctx context.Context) error {
	_, err := n.request(ctx, http.MethodGet, "/readyz", nil)
	return err
}

// Status is an api.Status in JSON, with so many queues at most. A node tells it to its own
// machine without a login.
func (n *Nodes) Status(ctx context.Context, queues int) ([]byte, error) {
	return n.request(ctx, http.MethodGet, "/api/warren/status?queues="+strconv.Itoa(queues), nil)
}

// Get returns a node's response to an administrator's GET request.
func (n *Nodes) Get(ctx context.Context, path string) ([]byte, error) {
	return n.request(ctx, http.MethodGet, path, nil)
}

// Download is what a node answers to an administrator's request. It may be long, and is to
// be closed.
func (n *Nodes) Download(ctx context.Context, path string) (io.ReadCloser, error) {
	response, _, err := n.open(ctx, http.MethodPost, path, nil)
	return response, err
}

// Upload sends something to a node in the name of an administrator, and returns the answer.
func (n *Nodes) Upload(ctx context.Context, path string, body []byte) ([]byte, error) {
	return n.request(ctx, http.MethodPost, path, body)
}

// request sends a request to the first node that can be reached, and returns what
// it answers.
func (n *Nodes) request(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	response, from, err := n.open(ctx, method, path, body)
	if err != nil {
		return nil, err
	}
	defer response.Close()
	b, err := io.ReadAll(io.LimitReader(response, responseBytesMax))
	return b, describeError(ctx, from, err)
}

// open is ask for who reads the answer by himself. It is to be closed.
func (n *Nodes) open(ctx context.Context, method, path string, body []byte) (response io.ReadCloser, from Node, err error) {
	nodes, err := n.Find()
	if err != nil {
		return nil, from, err
	}
	var unreachable error
	for _, e := range nodes {
		if method == http.MethodPost && e.Secret == "" && n.User == "" {
			return nil, e, n.needsLogin(ctx, e)
		}
		response, err := n.openOne(ctx, e, method, path, body)
		switch down := notListening(e, err); {
		case down != nil:
			err = down
		case !errors.Is(err, errLoginRefused):
			return response, e, describeError(ctx, e, err)
		}
		// Nothing was done: another one may be asked. A node that was killed
		// leaves its file, and another may have its address by now.
		if unreachable == nil {
			unreachable = err
		}
	}
	return nil, nodes[0], describeError(ctx, nodes[0], unreachable)
}

// errLoginRefused says that a node does not know the secret or the user.
var errLoginRefused = errors.New("login refused")

func (n *Nodes) openOne(ctx context.Context, e Node, method, path string, body []byte) (io.ReadCloser, error) {
	// The parser's error would quote the password. An unescaped / ? or # in one puts it into the path.
	if u, err := url.Parse(e.URL); err != nil || u.User == nil && strings.Contains(e.URL, "@") {
		return nil, Fail(api.ExitUsage, "%s is not an address like http://host:15672", e.displayURL())
	}
	req, err := http.NewRequestWithContext(ctx, method, e.URL+path, bytes.NewReader(body))
	if err != nil {
		return nil, Fail(api.ExitUsage, "%v", err)
	}
	if user := n.User; user != "" {
		req.SetBasicAuth(user, n.Password)
	} else if e.Secret != "" {
		req.Header.Set("Authorization", "Bearer "+e.Secret)
	}
	client := http.Client{
		Transport:     &http.Transport{DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // the secret is for this node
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
	return nil, responseError(e, resp, text)
}

// describeError is an error of asking a node as people hear it.
func describeError(ctx context.Context, e Node, err error) error {
	var x *Error
	switch {
	case err == nil || errors.As(err, &x):
		return err
	case errors.Is(err, errLoginRefused):
		return refuse(api.ExitUnavailable, "%s: %v. Check --user, --password and the user's tags, or --data-dir", e.displayURL(), err)
	case ctx.Err() != nil:
		return Fail(api.ExitUnavailable, "%s did not respond in time: check the node, or increase --timeout", e.displayURL())
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return Fail(api.ExitUnavailable, "the certificate of %s is signed by an unknown CA. Add the CA to the system's trust store, "+
			"or on Linux set SSL_CERT_FILE to the CA's certificate file", e.displayURL())
	case isAMQP(err):
		return Fail(api.ExitUnavailable, "%s is an AMQP port. Give --node the port of the HTTP API, which is 15672 by default", e.displayURL())
	case isHangUp(err) && e.Secret == "": // an address from a data directory is always the right port
		return Fail(api.ExitUnavailable, "%s closed the connection without responding. If this is the cluster port (25672 by default), "+
			"give --node the port of the HTTP API (15672 by default). Otherwise, check the node's log", e.displayURL())
	}
	return Fail(api.ExitUnavailable, "the request to %s failed: %v", e.displayURL(), err)
}

// responseError is an answer that says no.
func responseError(e Node, resp *http.Response, body []byte) error {
	var reply struct {
		api.Error
		Status string `json:"status"` // of a health check
	}
	known := json.Unmarshal(body, &reply) == nil && reply.Reason != ""
	switch {
	case resp.StatusCode == http.StatusUnauthorized:
		return fmt.Errorf("%w: %s", errLoginRefused, reply.Reason)
	case known && reply.Exit != 0 && resp.StatusCode < http.StatusInternalServerError:
		return refuse(reply.Exit, "%s", reply.Reason)
	case known && reply.Exit != 0:
		return Fail(reply.Exit, "%s", reply.Reason)
	case known:
		return Fail(api.ExitUnavailable, "%s: %s", e.displayURL(), reply.Reason)
	case resp.StatusCode == http.StatusBadRequest && bytes.Contains(body, []byte("HTTP request to an HTTPS server")): // net/http's words
		address := strings.TrimPrefix(e.displayURL(), "http://")
		return Fail(api.ExitUnavailable, "%s is a TLS port. Use --node https://%s", address, address)
	}
	return Fail(api.ExitUnavailable, "%s responded with %s: %s", e.displayURL(), resp.Status, strings.TrimSpace(string(body)))
}
