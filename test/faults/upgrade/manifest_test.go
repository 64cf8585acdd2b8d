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
	"warren/test/harness/client"
)

// manifestFile is stored next to the data directory in an archive.
const manifestFile = "stock.json"

type manifest struct {
	Definitions json.RawMessage              // as exported by the original build
	Queues      map[string][]expectedMessage // messages of each durable queue, in order
	Passwords   map[string]string            // by user
	Seen        string                       // a key in the deduplication exchange's cache
}

type expectedMessage struct {
	Text     string // result of describeMessage
	Priority uint8
	Held     bool // was delivered before, so it must be marked redelivered
}

// describeMessage formats the parts of a message that must not change.
func describeMessage(id, messageType string, priority uint8, timestamp time.Time, headers amqp091.Table, body []byte) string {
	stableHeaders := maps.Clone(headers)
	maps.DeleteFunc(stableHeaders, func(name string, _ any) bool {
		return slices.Contains([]string{"x-delivery-count", "x-acquired-count", "x-delay", "x-death"}, name) || strings.HasPrefix(name, "x-first-death") || strings.HasPrefix(name, "x-last-death")
	})
	return fmt.Sprintf("%s %s, priority %d, at %d, %v, %d bytes %08x", id, messageType, priority, timestamp.Unix(), stableHeaders, len(body), crc32.ChecksumIEEE(body))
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

// connect opens a channel in confirm mode that is closed when the test ends.
func connect(t testing.TB, url string) *amqp091.Channel {
	t.Helper()
	ch := client.Channel(t, url)
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	return ch
}
