package upgrade

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

// manifestFile is beside the data folder in an archive.
const manifestFile = "stock.json"

// manifest is what a data folder has, as its own build and its clients know it.
type manifest struct {
	Definitions json.RawMessage              // that the build has exported
	Queues      map[string][]expectedMessage // durable ones, each in its order
	Passwords   map[string]string            // of users
	Seen        string                       // by the exchange that drops what it has seen
}

// expectedMessage is a message in a queue.
type expectedMessage struct {
	Text     string // all that its publisher said
	Priority uint8
	Held     bool // a consumer had it when the node ended, so it comes as redelivered
}

// describe has all of a message that must not change.
func describe(id, kind string, priority uint8, at time.Time, headers amqp091.Table, body []byte) string {
	own := maps.Clone(headers)
	maps.DeleteFunc(own, func(name string, _ any) bool {
		return slices.Contains([]string{"x-delivery-count", "x-acquired-count", "x-delay", "x-death"}, name) || strings.HasPrefix(name, "x-first-death") || strings.HasPrefix(name, "x-last-death")
	})
	return fmt.Sprintf("%s %s, priority %d, at %d, %v, %d bytes %08x", id, kind, priority, at.Unix(), own, len(body), crc32.ChecksumIEEE(body))
}

func (s *manifest) write(t testing.TB, dir string) {
	t.Helper()
	b, err := json.MarshalIndent(s, "", " ")
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, manifestFile), b, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func readManifest(t testing.TB, dir string) (s *manifest) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, manifestFile))
	if err == nil {
		err = json.Unmarshal(b, &s)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// exportDefinitions are what a node exports.
func exportDefinitions(t testing.TB, n *harness.Node) json.RawMessage {
	t.Helper()
	file := filepath.Join(t.TempDir(), "definitions.json")
	ctl(t, n, "export_definitions", file)
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func ctl(t testing.TB, n *harness.Node, args ...string) {
	t.Helper()
	if out, err := n.Ctl(args...); err != nil {
		t.Fatalf("%s ctl %q: %v\n%s", n.Name(), args, err, out)
	}
}

// connect opens a channel with confirms that ends with the test.
func connect(t testing.TB, url string) *amqp091.Channel {
	t.Helper()
	conn, err := amqp091.Dial(url)
	if err != nil {
		t.Fatalf("log in at %s: %v", url, err)
	}
	t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		t.Fatal(err)
	}
	return ch
}
