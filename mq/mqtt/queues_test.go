package mqtt_test

import (
	"strings"
	"testing"
	"unicode/utf8"

	"warren/mq/mqtt"
)

func TestQueueNamesAreValidAndDistinct(t *testing.T) {
	if got := mqtt.SessionQueue("a/b"); got != "mqtt-subscription-a/bqos1" {
		t.Errorf("SessionQueue = %q, want RabbitMQ's name", got)
	}
	long := strings.Repeat("€", 100)
	hashed := strings.TrimPrefix(mqtt.SessionQueue(long), "mqtt-subscription-")
	seen := map[string]bool{}
	for _, id := range []string{"ab", "a\nb", "a\rb", "ab-shared", long, long + "a", hashed, strings.Repeat("a", 233), strings.Repeat("a", 234), "a-" + strings.Repeat("b", 57)} {
		for i, name := range []string{mqtt.SharedQueue("$share/" + id), mqtt.SessionQueue(id), mqtt.ImportedQueue(id)} {
			if len(name) > 255 || !utf8.ValidString(name) || strings.ContainsAny(name, "\r\n") || seen[name] {
				t.Errorf("%q is invalid or repeated", name)
			}
			if seen[name] = true; mqtt.IsSharedQueue(name) != (i == 0) {
				t.Errorf("IsSharedQueue(%q) = %v", name, i != 0)
			}
		}
	}
}
