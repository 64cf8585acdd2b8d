package upgrade

import (
	"encoding/json"
	"fmt"
	"net/url"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

func TestOpenReleasedDataDirectories(t *testing.T) {
	harness.Binary(t) // skips the test with -short
	archives, err := filepath.Glob(fixturePath("*", "*"))
	if err != nil || len(archives) == 0 {
		t.Fatalf("no fixtures; create them with make fixtures FROM=REV (%v)", err)
	}
	for _, archive := range archives {
		t.Run(strings.TrimSuffix(filepath.Base(archive), archiveExt), func(t *testing.T) { checkFixture(t, archive) })
	}
}

// checkFixture starts the build under test on a copy of an archived data directory, and compares its contents
// with the manifest.
func checkFixture(t *testing.T, archive string) {
	c := harness.New(t, 1, "--join", "")
	n := c.Node(1)
	unpack(t, archive, filepath.Dir(n.Dir()))
	expected := readManifest(t, filepath.Dir(n.Dir()))
	n.Start()
	c.WaitReady()

	var want, got map[string]any
	if err := json.Unmarshal(expected.Definitions, &want); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(exportDefinitions(t, n), &got); err != nil {
		t.Fatal(err)
	}
	for _, kind := range topologySections {
		if want[kind] == nil {
			t.Errorf("the fixture has no %s", kind)
		}
		if missing := findMissing(got[kind], want[kind]); missing != "" {
			t.Errorf("%s: %s", kind, missing)
		}
	}
	for user, password := range expected.Passwords {
		conn, err := amqp091.Dial(fmt.Sprintf("amqp://%s@%s/", url.UserPassword(user, password), n.AMQP()))
		if err != nil {
			t.Errorf("log in as %s: %v", user, err)
			continue
		}
		conn.Close()
	}

	for queue, want := range expected.Queues {
		t.Run(queue, func(t *testing.T) { checkQueue(t, n, queue, want) })
	}
	ch := connect(t, n.URL())
	duplicate := amqp091.Publishing{Headers: amqp091.Table{dedupeHeader: expected.Seen}}
	for _, p := range []amqp091.Publishing{duplicate, {MessageId: "new", Headers: amqp091.Table{dedupeHeader: "new"}}} {
		if confirm, err := ch.PublishWithDeferredConfirm("once", "1", false, false, p); err != nil || !confirm.Wait() {
			t.Fatalf("publish: %v, %v", confirm, err)
		}
	}
	if d, ok, err := ch.Get("once", true); err != nil || !ok || d.MessageId != "new" {
		t.Errorf("Get after a duplicate and a new message = %q, %v, %v; want the new one", d.MessageId, ok, err)
	}
}

// topologySections lists the sections of the definitions that every fixture populates.
var topologySections = []string{
	"vhosts", "users", "permissions", "topic_permissions", "policies", "global_parameters", "exchanges", "queues", "bindings",
}

// findMissing describes a part of the JSON value want that is missing from got. Later builds may add fields
// and elements.
func findMissing(got, want any) string {
	switch wantValue := want.(type) {
	case map[string]any:
		gotMap, _ := got.(map[string]any)
		for key, value := range wantValue {
			if missing := findMissing(gotMap[key], value); missing != "" {
				return key + ": " + missing
			}
		}
		return ""
	case []any:
		gotSlice, _ := got.([]any)
		for _, value := range wantValue {
			if !slices.ContainsFunc(gotSlice, func(other any) bool { return findMissing(other, value) == "" }) {
				return fmt.Sprintf("%v is not in %v", value, gotSlice)
			}
		}
		return ""
	}
	if !reflect.DeepEqual(got, want) {
		return fmt.Sprintf("got %v, want %v", got, want)
	}
	return ""
}

// checkQueue consumes a queue and compares its messages with want.
func checkQueue(t *testing.T, n *harness.Node, queue string, want []expectedMessage) {
	ch, count := connect(t, n.URL()), 0
	harness.Await(t, fmt.Sprintf("%s has %d messages", queue, len(want)), func() bool { // some messages are delayed
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		count = q.Messages
		return err == nil && count == len(want)
	}, func() string { return fmt.Sprint(count) })
	deliveries, err := ch.Consume(queue, "", true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i, w := range want {
		d, ok := <-deliveries
		if !ok {
			t.Fatalf("the consumer ended at message %d of %d", i, len(want))
		}
		if got := describeMessage(d.MessageId, d.Type, d.Priority, d.Timestamp, d.Headers, d.Body); got != w.Text {
			t.Errorf("message %d:\n got %s\nwant %s", i, got, w.Text)
		}
		if w.Held && !d.Redelivered {
			t.Errorf("message %d is not marked redelivered: %s", i, w.Text)
		}
	}
}
