package torture

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

// Each message goes through the exchange to both the queue and the stream.
const exchange, queue, stream = "amq.fanout", "torture", "torture-stream"

// tracedNodeScript is a script that runs a node under strace. With -D, strace runs as a separate process, so the
// harness's child is the node itself.
const tracedNodeScript = `#!/bin/sh
exec strace -D -f --seccomp-bpf -ttt -y -s 16777216 -e trace=%s -o '%s'/"$3.$$" '%s' "$@"
`

type confirmedMessage struct {
	body string
	at   time.Time
}

// recording holds the nodes' file operations and the responses that clients received.
type recording struct {
	nodes      [][]step
	declaredAt time.Time
	confirmed  []confirmedMessage
}

// recorder runs a cluster under strace to produce a recording.
type recorder struct {
	t         *testing.T
	cluster   *harness.Cluster
	traceDir  string
	recording recording
}

// record runs scenario on a traced cluster of n nodes.
func record(t *testing.T, n int, scenario func(*recorder), flags ...string) recording {
	t.Helper()
	r := &recorder{t: t, traceDir: t.TempDir()}
	script := filepath.Join(r.traceDir, "node.sh")
	text := fmt.Sprintf(tracedNodeScript, tracedCalls, r.traceDir, harness.Binary(t))
	if err := os.WriteFile(script, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv(harness.BinaryEnv, script)
	r.cluster = harness.New(t, n, flags...)
	scenario(r)
	for i := range n {
		r.cluster.Node(i + 1).Kill()
		r.recording.nodes = append(r.recording.nodes, r.readNodeTrace(i+1))
	}
	return r.recording
}

// readNodeTrace returns the steps of all of a node's processes in time order.
func (r *recorder) readNodeTrace(node int) (steps []step) {
	n := r.cluster.Node(node)
	traces, err := filepath.Glob(filepath.Join(r.traceDir, n.Name()+".*"))
	if err != nil || len(traces) == 0 {
		r.t.Fatalf("no trace of %s: %v", n.Name(), err)
	}
	for _, path := range traces {
		harness.Await(r.t, "strace has finished writing "+path, func() bool { return traceComplete(path) }, nil)
		processSteps, err := readTrace(path, n.Dir())
		if err != nil {
			r.t.Fatal(err)
		}
		steps = append(steps, processSteps...)
	}
	slices.SortStableFunc(steps, func(a, b step) int { return a.at.Compare(b.at) })
	return steps
}

// traceComplete reports whether strace has finished a trace. The file's extension is the PID of the main
// thread, which exits last.
func traceComplete(path string) bool {
	b, err := os.ReadFile(path)
	last := b[bytes.LastIndexByte(bytes.TrimSpace(b), '\n')+1:]
	return err == nil && bytes.HasPrefix(last, []byte(filepath.Ext(path)[1:]+" ")) && bytes.Contains(last, []byte("+++ "))
}

func (r *recorder) declareTopology() {
	r.t.Helper()
	declareTopology(r.t, client.Channel(r.t, r.cluster.Node(1).URL()))
	r.recording.declaredAt = time.Now()
}

// declareTopology creates and binds the queue and the stream. A segment of the stream holds a few messages.
func declareTopology(t testing.TB, ch *amqp091.Channel) {
	t.Helper()
	for name, args := range map[string]amqp091.Table{queue: nil, stream: {"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 500}} {
		if _, err := ch.QueueDeclare(name, true, false, false, false, args); err != nil {
			t.Fatal(err)
		}
		if err := ch.QueueBind(name, "", exchange, false, nil); err != nil {
			t.Fatal(err)
		}
	}
}

// publish publishes count messages and waits for each confirm.
func (r *recorder) publish(node, count int) {
	r.t.Helper()
	ch := client.Channel(r.t, r.cluster.Node(node).URL())
	if err := ch.Confirm(false); err != nil {
		r.t.Fatal(err)
	}
	for range count {
		body := fmt.Sprintf("message %d", len(r.recording.confirmed))
		publishConfirmed(r.t, ch, body)
		r.recording.confirmed = append(r.recording.confirmed, confirmedMessage{body, time.Now()})
	}
}

func publishConfirmed(t testing.TB, ch *amqp091.Channel, body string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.WaitTimeout)
	defer cancel()
	c, err := ch.PublishWithDeferredConfirmWithContext(ctx, exchange, "", true, false, amqp091.Publishing{Body: []byte(body)})
	if err != nil {
		t.Fatal(err)
	}
	if ok, err := c.WaitContext(ctx); !ok || err != nil {
		t.Fatalf("%s is not confirmed: %v", body, err)
	}
}
