package node

import (
	"path/filepath"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/mq/mqtt"
)

func TestRetainedMessagesAreRestoredElsewhere(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		source, target := start(t, singleNodeConfig(t, "full")).awaitReady(), start(t, singleNodeConfig(t, "empty")).awaitReady()
		await(t, "the feature level", func() bool { return source.broker.View().Level() >= meta.LevelMQTT })
		m := mqtt.Message{Topic: "a/b", Payload: []byte("21"), Retain: true}
		if err := source.broker.Retained.Set(t.Context(), "/", m.Topic, m.Encode("amq.topic"), 0); err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), "x")
		if out, err := source.runCtl("backup", nil, file); err != nil || !strings.Contains(out, "1 MQTT record") {
			t.Fatalf("backup = %q, %v", out, err)
		}
		for _, want := range []string{"1 MQTT records restored", "0 MQTT records restored"} {
			if out, err := target.runCtl("restore", nil, file); err != nil || !strings.Contains(out, want) {
				t.Fatalf("restore = %q, %v; want %q", out, err, want)
			}
		}
		if page, _, err := target.broker.Retained.Page(t.Context(), "/", "a/+", "", 0, true); err != nil || len(page) != 1 || string(page[0].Content.Body()) != "21" {
			t.Errorf("retained messages = %+v, %v", page, err)
		}
	})
}
