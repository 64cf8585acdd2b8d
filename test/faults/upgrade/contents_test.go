package upgrade

import (
	"encoding/json"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

// checkContents compares a node's contents with a manifest. It consumes the messages.
func checkContents(t *testing.T, n *harness.Node, mqttAddress string, expected *manifest) {
	checkDefinitions(t, n, expected.Definitions)
	checkPasswords(t, n, expected.Passwords)
	checkEach(t, n, expected.DeadLetters, checkDeadLetters) // first, so that checkQueue sees any duplicate that this causes
	checkEach(t, n, expected.Queues, checkQueue)
	checkEach(t, n, expected.Streams, func(t *testing.T, n *harness.Node, stream string, want []expectedMessage) {
		checkStream(t, n, stream, want, expected.promoted)
	})
	checkEach(t, n, expected.Paused, checkPausedQueue)
	checkEach(t, n, expected.Keyed, checkKeyedQueue)
	checkEach(t, n, expected.AMQP10, checkAMQP10Message)
	checkEach(t, n, expected.Changed, checkChangedQueue)
	for _, session := range expected.Sessions {
		t.Run(session.ClientID, func(t *testing.T) { checkMQTTSession(t, mqttAddress, session) })
	}
	for _, message := range expected.Retained {
		t.Run(message.Topic, func(t *testing.T) { checkRetainedMessage(t, mqttAddress, message) })
	}
}

// checkEach runs check as a subtest for each queue.
func checkEach[T any](t *testing.T, n *harness.Node, queues map[string]T, check func(*testing.T, *harness.Node, string, T)) {
	for queue, want := range queues {
		t.Run(queue, func(t *testing.T) { check(t, n, queue, want) })
	}
}

func checkPasswords(t *testing.T, n *harness.Node, passwords map[string]string) {
	for user, password := range passwords {
		conn, err := amqp091.Dial(fmt.Sprintf("amqp://%s@%s/", url.UserPassword(user, password), n.AMQP()))
		if err != nil {
			t.Errorf("log in as %s: %v", user, err)
			continue
		}
		conn.Close()
	}
}

func checkDefinitions(t *testing.T, n *harness.Node, definitions json.RawMessage) {
	var want, got map[string]any
	if err := json.Unmarshal(definitions, &want); err != nil {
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
