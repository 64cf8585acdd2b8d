package stomp_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/frontend/stomp/wire"
	"warren/internal/simtime"
	"warren/internal/testwait"
	"warren/management/api"
	"warren/node/settings"
	testclient "warren/test/harness/client"
	"warren/test/sim/cluster"
	"warren/test/sim/network"
)

const (
	stompPort   = 61613
	waitTimeout = time.Minute // in simulated time
)

// testCluster is a cluster of real nodes on a simulated network, in simulated time.
type testCluster struct {
	*cluster.Cluster
	t *testing.T
}

// withNode runs a test against one node. configure may be nil.
func withNode(t *testing.T, configure func(*settings.Config), test func(*testing.T, testCluster)) {
	withCluster(t, 1, configure, test)
}

func withCluster(t *testing.T, nodes int, configure func(*settings.Config), test func(*testing.T, testCluster)) {
	simtime.Test(t, func(t *testing.T) {
		c, err := cluster.Start(cluster.Config{Seed: 1, Nodes: nodes, Groups: 1, Configure: func(cfg *settings.Config) {
			cfg.STOMP.Listen = strings.Replace(cfg.AMQPListen, ":5672", fmt.Sprint(":", stompPort), 1)
			cfg.Network.(*network.Host).SetWindow(stompPort, 64<<10)
			if configure != nil {
				configure(cfg)
			}
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if c.Stop(); t.Failed() || strings.Contains(c.Log(), "panic") {
				t.Error(c.Log())
			}
		}()
		test(t, testCluster{c, t})
	})
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func checkEqual[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func (tc testCluster) await(what string, ok func() bool) {
	tc.t.Helper()
	testwait.Poller{Interval: 100 * time.Millisecond, Timeout: waitTimeout}.For(tc.t, what, ok)
}

// request calls the HTTP API of node 1.
func (tc testCluster) request(method, path, body string) (status int, response []byte) {
	web, base := tc.HTTP(1)
	r := testclient.Guest(base).WithClient(web).Do(tc.t, method, path, body)
	return r.StatusCode, r.Body
}

// formatList fetches a list from the HTTP API and formats the given fields of each object. It separates fields with
// spaces, and the sorted objects with "; ".
func (tc testCluster) formatList(path string, fields ...string) string {
	_, response := tc.request("GET", "/api/"+path, "")
	var objects []map[string]any
	decoder := json.NewDecoder(bytes.NewReader(response))
	if decoder.UseNumber(); decoder.Decode(&objects) != nil {
		tc.t.Fatalf("%s: %s", path, response)
	}
	var rows []string
	for _, o := range objects {
		var row []string
		for _, field := range fields {
			row = append(row, fmt.Sprint(o[field]))
		}
		rows = append(rows, strings.Join(row, " "))
	}
	slices.Sort(rows)
	return strings.Join(rows, "; ")
}

func (tc testCluster) awaitList(want, path string, fields ...string) {
	tc.t.Helper()
	var got string
	defer func() {
		if got != want {
			tc.t.Logf("the last result was %q", got)
		}
	}()
	tc.await(fmt.Sprintf("%s %v to be %q", path, fields, want), func() bool { got = tc.formatList(path, fields...); return got == want })
}

// awaitQueueCounts waits until the queues match want, which has the form "NAME READY UNACKED; ...".
func (tc testCluster) awaitQueueCounts(want string) {
	tc.t.Helper()
	tc.awaitList(want, "queues", "name", "messages_ready", "messages_unacknowledged")
}

func (tc testCluster) ctl(verb string, args ...string) {
	tc.t.Helper()
	if status, response := tc.request("POST", api.ControlPath, string(must(json.Marshal(api.Request{Verb: verb, Args: args, VHost: "/"})))); status != http.StatusOK {
		tc.t.Fatalf("%s: %d %s", verb, status, response)
	}
}

func (tc testCluster) openAMQPChannel() *amqp091.Channel {
	conn := must(amqp091.DialConfig("amqp://guest:guest@simulated/", amqp091.Config{
		Dial: func(string, string) (net.Conn, error) { return tc.DialAMQP(tc.t.Context(), 1) },
	}))
	return must(conn.Channel())
}

// client is a STOMP client that sends frames verbatim, without escaping or validation.
type client struct {
	net.Conn
	t      *testing.T
	frames *wire.Reader
}

func (tc testCluster) newClient(nc net.Conn) *client {
	return &client{nc, tc.t, wire.NewReader(nc, 1<<30)}
}

func (tc testCluster) dial(node int) *client {
	return tc.newClient(must(tc.Dial(tc.t.Context(), node, stompPort)))
}

// connect logs in to node 1, with STOMP 1.2 unless the headers name another version.
func (tc testCluster) connect(headers ...string) *client {
	tc.t.Helper()
	return tc.dial(1).login(headers...)
}

func (c *client) login(headers ...string) *client {
	c.t.Helper()
	c.send("CONNECT", "", append(headers, "accept-version:1.2")...)
	c.expect("CONNECTED")
	return c
}

func encodeFrame(command, body string, headers ...string) string {
	return strings.Join(append([]string{command}, headers...), "\n") + "\n\n" + body + "\x00"
}

// send writes a frame. It ignores a write error, because the test then fails on the missing response.
func (c *client) send(command, body string, headers ...string) {
	_, _ = io.WriteString(c, encodeFrame(command, body, headers...))
}

// sendWithReceipt sends a frame and waits for its receipt.
func (c *client) sendWithReceipt(command, body string, headers ...string) {
	c.t.Helper()
	c.send(command, body, append(headers, "receipt:done")...)
	c.expect("RECEIPT", "receipt-id:done")
}

// next returns a copy of the next frame, or an error if none arrives within wait.
func (c *client) next(wait time.Duration) (*wire.Frame, error) {
	_ = c.SetReadDeadline(time.Now().Add(wait)) // the read reports a failure
	f, err := c.frames.Next()
	if err != nil {
		return nil, err
	}
	return &wire.Frame{Command: f.Command, Headers: slices.Clone(f.Headers), Body: slices.Clone(f.Body)}, nil
}

// expect requires the next frame to have the given command and headers. The value "(none)" requires a header
// to be absent.
func (c *client) expect(command string, headers ...string) *wire.Frame {
	c.t.Helper()
	f, err := c.next(waitTimeout)
	if err != nil || f.Command != command {
		c.t.Fatalf("got %.300q, %v; want %s %q", f, err, command, headers)
	}
	for _, h := range headers {
		if name, value, _ := strings.Cut(h, ":"); f.Get(name, "(none)") != value {
			c.t.Fatalf("got %.300q, want the header %q", f, h)
		}
	}
	return f
}

// expectMessage requires a MESSAGE, and returns the header that acknowledges it in STOMP 1.2.
func (c *client) expectMessage(body string, headers ...string) string {
	c.t.Helper()
	f := c.expect("MESSAGE", headers...)
	if string(f.Body) != body {
		c.t.Fatalf("got the body %.100q, want %.100q", f.Body, body)
	}
	return "id:" + f.Get("ack", "")
}

func (c *client) expectError(message, detail string, headers ...string) {
	c.t.Helper()
	if f := c.expect("ERROR", append(headers, "message:"+message)...); !strings.Contains(string(f.Body), detail) {
		c.t.Fatalf("got the error %q, want %q", f.Body, detail)
	}
}

// expectFatal requires an ERROR, and then the end of the connection.
func (c *client) expectFatal(message, detail string, headers ...string) {
	c.t.Helper()
	c.expectError(message, detail, headers...)
	c.expectEOF()
}

func (c *client) expectEOF() {
	c.t.Helper()
	if f, err := c.next(waitTimeout); err != io.EOF {
		c.t.Fatalf("got %.300q, %v; want the end of the connection", f, err)
	}
	c.Close()
}

func (c *client) expectNoFrame() {
	c.t.Helper()
	if f, err := c.next(time.Second); !errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatalf("got %.300q, %v; want no frame", f, err)
	}
}

func (c *client) disconnect() {
	c.t.Helper()
	c.sendWithReceipt("DISCONNECT", "")
	c.expectEOF()
}

// sendConfirmed sends messages to a destination, and waits for their confirms.
func (c *client) sendConfirmed(destination string, bodies ...string) {
	c.t.Helper()
	for _, body := range bodies {
		c.sendWithReceipt("SEND", body, "destination:"+destination, "persistent:true")
	}
}
