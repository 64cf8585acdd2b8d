package diagnosis

import (
	"testing"

	"warren/mq"
)

func TestMisspeltArguments(t *testing.T) {
	for name, want := range map[string]string{
		"x-max-lenght":           "x-max-length",
		"x_message_ttl":          "x-message-ttl",
		"message-ttl":            "x-message-ttl",
		"x-ttl":                  "x-message-ttl",
		"x-deadletter-exchange":  "x-dead-letter-exchange",
		"x-expire":               "x-expires",
		"x-max-length":           "",
		"x-queue-mode":           "",
		"x-ha-policy":            "",
		"x-queue-master-locator": "",
		"x-internal-purpose":     "",
		"x-max-retries":          "",
		"x-max-hops":             "",
		"type":                   "",
	} {
		args := mq.Table{{Key: name, Value: "v"}}
		_, got := newQueueSpelling().findMistake(args, args)
		if got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}
