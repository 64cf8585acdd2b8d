package mqtt

import (
	"testing"

	"warren/mq"
)

func TestSparkplugKeys(t *testing.T) {
	sparkplug := KeyFormat{Sparkplug: true}
	for topic, want := range map[string]string{
		"spBv1.0/g/a.b": "spBv1___0.g.a.b",
		"spAv12.34/g":   "spAv12___34.g",
		"spBv1___0/g":   "spBv1___0.g",
		"spBv1.0":       "spBv1.0",
		"spBv.0/g":      "spBv.0.g",
		"spCv1.0/g":     "spCv1.0.g",
	} {
		key := sparkplug.RoutingKey(topic)
		stored := mq.NewContent("x", key, (&Message{Topic: topic}).AppendProperties(nil), 0)
		if key != want || Topic(stored) != topic {
			t.Errorf("%s has the key %s, want %s, and is delivered as %s", topic, key, want, Topic(stored))
		}
	}
	if topic, filter := TopicOfKey("spBv1___0.g"), FilterOfKey("spBv1___0.*"); topic != "spBv1.0/g" || filter != "spBv1.0/+" {
		t.Errorf("the keys of other protocols became %s and %s", topic, filter)
	}
	key, args := sparkplug.Binding(Subscription{Filter: "spBv1.0/#"}, "c")
	if filter, ok := ExactFilter(key, args); key != "spBv1___0.#" || !ok || filter != "spBv1.0/#" {
		t.Errorf("the binding has the key %s and the filter %s", key, filter)
	}
}
