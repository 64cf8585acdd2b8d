package durability

import (
	"path/filepath"
	"strings"
	"testing"

	"warren/mq/mqtt"
	"warren/node/nodetest"
)

func TestRetainedMessagesAreRestoredElsewhere(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		source, target := nodetest.Start(t, nodetest.SingleNodeConfig(t, "full")).AwaitReady(), nodetest.Start(t, nodetest.SingleNodeConfig(t, "empty")).AwaitReady()
		m := mqtt.Message{Topic: "a/b", Payload: []byte("21"), Retain: true}
		if err := source.Broker.Retained.Set(t.Context(), "/", m.Topic, m.Encode("amq.topic"), 0); err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), "x")
		if out, err := source.RunCtl("backup", nil, file); err != nil || !strings.Contains(out, "1 MQTT record") {
			t.Fatalf("backup = %q, %v", out, err)
		}
		for _, want := range []string{"1 MQTT records restored", "0 MQTT records restored"} {
			if out, err := target.RunCtl("restore", nil, file); err != nil || !strings.Contains(out, want) {
				t.Fatalf("restore = %q, %v; want %q", out, err, want)
			}
		}
		if page, _, err := target.Broker.Retained.Page(t.Context(), "/", "a/+", "", 0, true); err != nil || len(page) != 1 || string(page[0].Content.Body()) != "21" {
			t.Errorf("retained messages = %+v, %v", page, err)
		}
	})
}
