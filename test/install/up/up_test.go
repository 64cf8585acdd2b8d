// Package up tests `warren up` as described in the README, and the Compose and Kubernetes deployments.
package up

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// syncBuffer collects a command's output. It is safe for concurrent use.
type syncBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (o *syncBuffer) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(b)
}

func (o *syncBuffer) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// startUp runs `warren up` until the test ends. It returns the command's output once the cluster is ready.
func startUp(t *testing.T, flags ...string) *syncBuffer {
	var out syncBuffer
	c := exec.Command(harness.Binary(t), append([]string{"up", "--data-dir", t.TempDir()}, flags...)...)
	c.Stdout, c.Stderr = &out, &out
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = c.Process.Signal(os.Interrupt)
		if err := c.Wait(); err != nil {
			t.Errorf("warren up exited with %v:\n%s", err, &out)
		}
	})
	harness.Await(t, "the cluster is ready", func() bool { return strings.Contains(out.String(), "The cluster is ready") }, out.String)
	return &out
}

func TestSTOMPFlagOpensBothPorts(t *testing.T) {
	const webOffset = 100 // of the WebSocket ports
	stomp := harness.BasePort(t, webOffset+2)
	startUp(t, "--nodes", "2", "--base-port", fmt.Sprint(harness.BasePort(t, 2)), fmt.Sprint("--stomp=", stomp))
	for address, exchange := range map[string][2]string{
		fmt.Sprint("127.0.0.1:", stomp+1):           {"CONNECT\n\n\x00", "CONNECTED\n"},
		fmt.Sprint("127.0.0.1:", stomp+webOffset+1): {"GET /other HTTP/1.1\r\n\r\n", "HTTP/1.1 404 Not Found\r\n"},
	} {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		fmt.Fprint(c, exchange[0])
		if got, err := bufio.NewReader(c).ReadString('\n'); got != exchange[1] {
			t.Errorf("%s: got %q (%v), want %q", address, got, err, exchange[1])
		}
	}
}

func TestUpWithOneToSevenNodes(t *testing.T) {
	for n := 1; n <= 7; n++ {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			base := harness.BasePort(t, n)
			startUp(t, "--nodes", fmt.Sprint(n), "--base-port", fmt.Sprint(base))
			checkRoundTrip(t, base, base+n-1)
		})
	}
}

// checkRoundTrip publishes a message at one port and fetches it at another.
func checkRoundTrip(t *testing.T, publishPort, getPort int) {
	t.Helper()
	ch, other := channel(t, publishPort), channel(t, getPort)
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	confirm, err := ch.PublishWithDeferredConfirm("", "q", true, false, amqp091.Publishing{Body: []byte("hello")})
	if err != nil || !confirm.Wait() {
		t.Fatalf("not confirmed: %v", err)
	}
	if d, ok, err := other.Get("q", true); err != nil || !ok || string(d.Body) != "hello" {
		t.Errorf("Get = %q, %v, %v; want the published message", d.Body, ok, err)
	}
}

func channel(t *testing.T, port int) *amqp091.Channel {
	t.Helper()
	return client.Channel(t, fmt.Sprintf("amqp://guest:guest@127.0.0.1:%d/", port))
}
