package integration

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"warren/frontend/stream/wire"
	"warren/internal/simtime"
	"warren/mq"
	"warren/mq/chunk"
	"warren/node/settings"
	testclient "warren/test/harness/client"
	"warren/test/sim/cluster"
	"warren/test/sim/network"
)

const (
	streamPort  = 5552
	waitTimeout = time.Minute // in simulated time
)

// testCluster is a cluster of real nodes on a simulated network, in simulated time.
type testCluster struct {
	*cluster.Cluster
	t *testing.T
}

// withCluster runs a test against a cluster with the given number of nodes. configure may be nil.
func withCluster(t *testing.T, nodes int, configure func(*settings.Config), test func(testCluster)) {
	simtime.Test(t, func(t *testing.T) {
		c, err := cluster.Start(cluster.Config{Seed: 1, Nodes: nodes, Groups: 1, Configure: func(cfg *settings.Config) {
			cfg.Stream.Listen = strings.Replace(cfg.AMQPListen, ":5672", fmt.Sprint(":", streamPort), 1)
			cfg.Network.(*network.Host).SetWindow(streamPort, 64<<10)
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
		test(testCluster{c, t})
	})
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func checkEqual[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %+v, want %+v", what, got, want)
	}
}

// mustRequest calls the HTTP API of node 1.
func (tc testCluster) mustRequest(method, path, body string) {
	tc.t.Helper()
	web, base := tc.HTTP(1)
	testclient.Guest(base).WithClient(web).Must(tc.t, method, "/api/"+path, body)
}

func (tc testCluster) dial(node int) net.Conn {
	conn := must(tc.Dial(tc.t.Context(), node, streamPort))
	tc.t.Cleanup(func() { conn.Close() })
	return conn
}

func (tc testCluster) connect(node int) *client { return connectAs(tc.t, tc.dial(node), "guest") }

// client fails the test if the server does not send what the test expects.
type client struct {
	*wire.Client
	t              *testing.T
	conn           net.Conn
	bufferedFrames []wire.Command // frames that arrived while call waited for a response
}

// connectAs logs in as a user whose password is its name.
func connectAs(t *testing.T, conn net.Conn, user string) *client {
	c := &client{Client: must(wire.Connect(conn, user, user, "/")), t: t, conn: conn}
	c.OnFrame = func(cmd wire.Command) {
		if d, ok := cmd.(*wire.Deliver); ok {
			d.Chunk = bytes.Clone(d.Chunk)
		}
		c.bufferedFrames = append(c.bufferedFrames, cmd)
	}
	return c
}

func (c *client) call(want wire.Code, request wire.Request) *wire.Response {
	c.t.Helper()
	c.conn.SetReadDeadline(time.Now().Add(waitTimeout))
	r, err := c.Call(request)
	if r == nil || r.Code != want {
		c.t.Fatalf("%s %+v: got %v, want code %d", request.Key(), request, err, want)
	}
	return r
}

func (c *client) send(commands ...wire.Command) {
	c.t.Helper()
	if err := c.Send(commands...); err != nil {
		c.t.Fatal(err)
	}
}

func (c *client) next() (cmd wire.Command, err error) {
	if len(c.bufferedFrames) > 0 {
		cmd, c.bufferedFrames = c.bufferedFrames[0], c.bufferedFrames[1:]
		return cmd, nil
	}
	c.conn.SetReadDeadline(time.Now().Add(waitTimeout))
	return c.Next()
}

func receive[T wire.Command](c *client) T {
	c.t.Helper()
	cmd, err := c.next()
	typed, ok := cmd.(T)
	if !ok {
		c.t.Fatalf("got %T %+v, %v; want %T", cmd, cmd, err, typed)
	}
	return typed
}

func (c *client) expect(want wire.Command) {
	c.t.Helper()
	checkEqual(c.t, "frame", receive[wire.Command](c), want)
}

func (c *client) expectStreamUnavailable(stream string) {
	c.t.Helper()
	c.expect(&wire.MetadataUpdate{Code: wire.StreamNotAvailable, Stream: stream})
}

func (c *client) expectError(want error) {
	c.t.Helper()
	if cmd, err := c.next(); !errors.Is(err, want) {
		c.t.Fatalf("got %T %+v, %v; want %v", cmd, cmd, err, want)
	}
}

func (c *client) expectNoFrame() {
	c.t.Helper()
	c.expectError(os.ErrDeadlineExceeded)
}

// expectChunk receives a chunk and compares it with want, which has the form "FIRST_OFFSET: MESSAGE ...".
func (c *client) expectChunk(want string) *wire.Deliver {
	c.t.Helper()
	d := receive[*wire.Deliver](c)
	got := fmt.Sprint(d.First(), ":")
	for e, rest, ok := chunk.SplitEntry(d.Entries()); ok; e, rest, ok = chunk.SplitEntry(rest) {
		got += " " + string(e.Data())
	}
	checkEqual(c.t, "chunk", got, want)
	return d
}

// createStreamAndPublisher creates the stream "s" and declares publisher 0 on it.
func (c *client) createStreamAndPublisher(reference string) *client {
	c.t.Helper()
	c.call(wire.OK, &wire.Create{Stream: "s"})
	c.call(wire.OK, &wire.DeclarePublisher{Stream: "s", Reference: reference})
	return c
}

// publish sends one frame from publisher 0, and waits for its confirm.
func (c *client) publish(firstID uint64, messages ...string) {
	c.t.Helper()
	frame := publishFrame(firstID, messages...)
	c.send(frame)
	confirm := &wire.PublishConfirm{}
	for _, e := range frame.Entries {
		confirm.IDs = append(confirm.IDs, e.ID)
	}
	c.expect(confirm)
}

func publishFrame(firstID uint64, messages ...string) *wire.Publish {
	frame := &wire.Publish{}
	for i, m := range messages {
		frame.Entries = append(frame.Entries, mq.StreamEntry{ID: firstID + uint64(i), Entry: chunk.AppendEntry(nil, []byte(m))})
	}
	return frame
}

func publishErrorFrame(code wire.Code, ids ...uint64) *wire.PublishError {
	frame := &wire.PublishError{}
	for _, id := range ids {
		frame.Failures = append(frame.Failures, wire.Failure{ID: id, Code: code})
	}
	return frame
}

func subscribeFromFirst(credit uint16, properties ...wire.Property) *wire.Subscribe {
	return &wire.Subscribe{Stream: "s", Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Credit: credit, Properties: properties}
}
