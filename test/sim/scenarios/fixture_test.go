package scenarios

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/node/settings"
	"warren/test/sim/linktest"
	"warren/test/sim/network"
)

// fixture is a cluster of real nodes on a simulated network.
type fixture struct {
	*linktest.Cluster
	t *testing.T
}

// simulate runs a test on one cluster. Tests with several clusters call linktest.Run.
func simulate(t *testing.T, nodes int, test func(*fixture), configure ...func(*settings.Config)) {
	configureAll := func(_ int, cfg *settings.Config) {
		for _, change := range configure {
			change(cfg)
		}
	}
	linktest.RunWith(t, []int{nodes}, configureAll, func(t *testing.T, c []*linktest.Cluster) {
		test(&fixture{Cluster: c[0], t: t})
	})
}

// openPort gives a port of the node a window of 64 KiB, and returns its address.
func openPort(cfg *settings.Config, port uint16) string {
	cfg.Network.(*network.Host).SetWindow(port, 64<<10)
	return strings.Replace(cfg.AMQPListen, ":5672", fmt.Sprint(":", port), 1)
}

// dialPort opens a connection, which is closed when the test ends.
func (f *fixture) dialPort(node int, port uint16) (net.Conn, error) {
	conn, err := f.Dial(f.t.Context(), node, port)
	if err != nil {
		return nil, err
	}
	f.t.Cleanup(func() { conn.Close() })
	return conn, nil
}

// request calls the HTTP API of a node.
func (f *fixture) request(node int, method, path, body string) (status int, response []byte) {
	client, base := f.HTTP(node)
	req := must(http.NewRequest(method, base+path, strings.NewReader(body)))
	req.SetBasicAuth("guest", "guest")
	req.Header.Set("Content-Type", "application/json")
	resp := must(client.Do(req))
	defer resp.Body.Close()
	return resp.StatusCode, must(io.ReadAll(resp.Body))
}

// mustRequest calls a path below /api/ on node 1, requires success, and returns the response's body.
func (f *fixture) mustRequest(method, path, body string) []byte {
	f.t.Helper()
	status, response := f.request(1, method, "/api/"+path, body)
	if status >= http.StatusMultipleChoices {
		f.t.Fatalf("%s %s: status %d: %s", method, path, status, response)
	}
	return response
}

// ctl runs a `warren ctl` command on node 1. Arguments that contain an equals sign are passed as options.
func (f *fixture) ctl(verb string, words ...string) (r api.Reply, ok bool) {
	req := api.Request{Verb: verb, VHost: "/", Options: map[string]string{}}
	for _, word := range words {
		if option, value, found := strings.Cut(word, "="); found {
			req.Options[option] = value
		} else {
			req.Args = append(req.Args, word)
		}
	}
	status, response := f.request(1, "POST", api.ControlPath, string(must(json.Marshal(req))))
	return r, json.Unmarshal(response, &r) == nil && status == http.StatusOK
}

// cases returns all of its arguments, or only the first unless long tests are enabled.
func cases[T any](all ...T) []T {
	if !longtest.Enabled() {
		return all[:1]
	}
	return all
}

func skipIfShort(t *testing.T, reason string) {
	t.Helper()
	longtest.Require(t, reason)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
