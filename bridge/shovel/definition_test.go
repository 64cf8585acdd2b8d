package shovel

import (
	"encoding/json"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"warren/bridge"
	"warren/bridge/pump"
	"warren/mq"
)

// definitionWith returns a valid definition with some keys replaced. The value "-" removes a key.
func definitionWith(t *testing.T, changes string) []byte {
	all := map[string]any{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://user:secret@peer", "dest-queue": "out"}
	if err := json.Unmarshal([]byte("{"+changes+"}"), &all); err != nil {
		t.Fatal(err)
	}
	maps.DeleteFunc(all, func(_ string, v any) bool { return v == "-" })
	value, _ := json.Marshal(all)
	return value
}

func TestCheckErrorNamesKeyAndOmitsPassword(t *testing.T) {
	for changes, key := range map[string]string{
		`"src-uri": "-"`:                                      "src-uri",
		`"dest-uri": "http://user:secret@peer"`:               "dest-uri",
		`"dest-uri": []`:                                      "dest-uri",
		`"src-queue": "-"`:                                    "src-queue",
		`"src-queue": ""`:                                     "src-queue",
		`"src-queue": "-", "src-exchange": ""`:                "src-queue",
		`"src-queue": "-", "src-qeue": "in"`:                  `"src-qeue"`,
		`"src-exchange": "x"`:                                 "src-exchange",
		`"dest-exchange": "x"`:                                "dest-exchange",
		`"dest-queue": null`:                                  "dest-queue",
		`"dest-queue": "` + strings.Repeat("q", 256) + `"`:    "dest-queue",
		`"src-address": "amqp://user:secret@peer"`:            "src-address",
		`"src-protocol": "mqtt"`:                              "src-protocol",
		`"src-protocol": "amqp10", "src-queue": "-"`:          "src-address",
		`"ack-mode": "amqp://user:secret@peer"`:               "ack-mode",
		`"reconnect-delay": "5"`:                              "reconnect-delay",
		`"prefetch-count": -1`:                                "prefetch-count",
		`"src-prefetch-count": 1.5`:                           "src-prefetch-count",
		`"src-delete-after": "5"`:                             "src-delete-after",
		`"delete-after": 5, "ack-mode": "no-ack"`:             "delete-after",
		`"src-delete-after-duration": 0`:                      "src-delete-after-duration",
		`"src-predeclared": "true"`:                           "src-predeclared",
		`"src-queue-args": {"x-max-length": "a"}`:             "src-queue-args",
		`"src-consumer-args": [1]`:                            "src-consumer-args",
		`"dest-publish-properties": {"headers": {}}`:          `dest-publish-properties."headers"`,
		`"publish-properties": {"expiration": "soon"}`:        "publish-properties.expiration",
		`"dedup-key": "message-id", "ack-mode": "on-publish"`: "dedup-key",
	} {
		_, err := Check(Component, "/", definitionWith(t, changes))
		if err == nil || !strings.HasPrefix(err.Error(), key+": ") || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", changes, err)
		}
	}
	if _, err := Check(Component, "/", []byte("null")); err == nil {
		t.Error("null was accepted")
	}
}

func TestLegacyKeys(t *testing.T) {
	d, err := parseDefinition(definitionWith(t, `"prefetch-count": 7, "delete-after": 3, "src-delete-after": "queue-length", "add-forward-headers": true,
		"add-timestamp-header": true, "publish-properties": {"priority": 4}, "ack-mode": "no-ack", "reconnect-delay": 0.5,
		"src-delete-after-duration": 5, "dest-queue-args": [], "src-consumer-args": {"x-priority": 2}, "src-protocol": "local"`))
	if err != nil {
		t.Fatal(err)
	}
	got := []any{d.prefetch, d.deleteAfter, d.forwardHeaders, d.timestampHeader, d.properties.Priority, d.ackMode, d.reconnectDelay, d.lifetime, d.consumerArgs}
	want := []any{uint16(7), int64(deleteAfterQueueLength), true, true, uint8(4), pump.NoAck, time.Second / 2, time.Minute, mq.Table{{Key: "x-priority", Value: int64(2)}}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestArgumentWithDecimalPoint(t *testing.T) {
	d, err := parseDefinition([]byte(`{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "src-consumer-args": {"x-priority": 2.0}}`))
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := d.consumerArgs.Get("x-priority"); got != int64(2) {
		t.Errorf("x-priority is %T %v, want the integer 2", got, got)
	}
}

func TestNeedsCoverLocalEndsWithoutLogin(t *testing.T) {
	access := func(key, vhost string) bridge.Use { return bridge.Use{Key: key, VHost: vhost} }
	use := func(key, vhost, resource, name, permission string) bridge.Use {
		return bridge.Use{Key: key, VHost: vhost, Resource: resource, Name: name, Permission: permission}
	}
	for changes, want := range map[string][]bridge.Use{
		``:                                      {access("src-uri", "/"), use("src-queue", "/", "queue", "in", "read")},
		`"src-queue": "-", "src-exchange": "x"`: {access("src-uri", "/"), use("src-exchange", "/", "exchange", "x", "read")},
		`"src-uri": "amqp://peer", "dest-uri": ["amqp://peer", "amqp:///v"]`:         {access("dest-uri", "v"), use("dest-queue", "v", "exchange", "amq.default", "write")},
		`"src-uri": "amqp://user:secret@", "dest-uri": "amqp://", "dest-queue": "-"`: {access("dest-uri", "/")},
	} {
		if needs, err := Check(Component, "/", definitionWith(t, changes)); err != nil || !reflect.DeepEqual(needs.Uses, want) {
			t.Errorf("%s: got %v, %v; want %v", changes, needs.Uses, err, want)
		}
	}
}
