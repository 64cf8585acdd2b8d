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
)

// manifestFile is stored next to the data directory in an archive.
const manifestFile = "stock.json"

// dedupeHeader holds the key of a message for the deduplication exchange.
const dedupeHeader = "x-deduplication-header"

// tailQueue is the destination of a message that only one log has.
const tailQueue = "tail"

// manifest describes the contents of a fixture. Stored manifests never change, so fields keep their names.
type manifest struct {
	Definitions json.RawMessage              // as exported by the original build
	Queues      map[string][]expectedMessage // messages of each durable queue, in order
	Passwords   map[string]string            // by user
	Seen        string                       // a key in the deduplication exchange's cache

	// The following fields are empty in fixtures that predate them or their feature. The maps are by queue.
	Streams     map[string][]expectedMessage // from offset 0
	DeadLetters map[string][]expectedMessage // in the queue, or waiting because it is full
	Paused      map[string][]expectedMessage
	Keyed       map[string]keyedMessages
	AMQP10      map[string][]byte // the bare message of the queue's only message
	Changed     map[string]changedQueue
	Sessions    []mqttSession
	Retained    []mqttMessage

	// A backup has neither of these.
	Trashed      map[string][]expectedMessage
	Acknowledged map[string][]expectedMessage

	// Only a killed cluster has these. The numbers are those of nodes.
	Behind int // lacks the last round
	Ahead  int // alone has a message for tailQueue, which was never confirmed

	promoted bool // the test has promoted the fixture, which was a standby
}

type expectedMessage struct {
	Text     string // result of describeMessage
	Priority uint8
	Held     bool // was delivered before, so it must be marked redelivered
}

// brokerHeaders are added or changed by the broker.
var brokerHeaders = []string{"x-delivery-count", "x-acquired-count", "x-delay", "x-death", "x-replayed-from", streamOffsetHeader}

// describeMessage formats the parts of a message that must not change.
func describeMessage(id, messageType string, priority uint8, timestamp time.Time, headers amqp091.Table, body []byte) string {
	stableHeaders := maps.Clone(headers)
	maps.DeleteFunc(stableHeaders, func(name string, _ any) bool {
		return slices.Contains(brokerHeaders, name) || strings.HasPrefix(name, "x-first-death") || strings.HasPrefix(name, "x-last-death")
	})
	return fmt.Sprintf("%s %s, priority %d, at %d, %v, %d bytes %08x", id, messageType, priority, timestamp.Unix(), stableHeaders, len(body), crc32.ChecksumIEEE(body))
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
