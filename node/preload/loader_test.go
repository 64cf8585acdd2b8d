package preload

import (
	"testing"

	"warren/fsm/meta"
	"warren/node/settings"
)

func TestNeedsHigherLevel(t *testing.T) {
	l := &Loader{Config: func() *settings.Config { return new(settings.Default()) }}
	const shop = `{"users":[{"name":"app","password":"app","tags":"administrator"}],"vhosts":[{"name":"shop"}],
"permissions":[{"user":"app","vhost":"shop","configure":"^(?!amq)","write":".*","read":".*"}],
"queues":[{"name":"orders","vhost":"shop"}],
"bindings":[{"source":"amq.fanout","vhost":"shop","destination":"orders"}]}`
	for text, want := range map[string]bool{shop: true, `{"queues":[{"name":"q","vhost":"nowhere"}]}`: false} {
		if got := l.needsHigherLevel(Files{{Content: []byte(text)}}, meta.LevelLookAround-1); got != want {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}

func TestImportAwaitsLevelOfQueueFeatures(t *testing.T) {
	for field, want := range map[string]int{
		`"arguments":{"x-group-header":"k"}`:         meta.LevelKeyOrder,
		`"arguments":{"x-max-delivery-rate":1}`:      meta.LevelDeliveryRate,
		`"arguments":{"x-atomic-transactions":true}`: meta.LevelAtomicTransactions,
		`"paused":true`: meta.LevelPause,
	} {
		if got := (Files{{Content: []byte(`{"queues":[{"name":"q",` + field + `}]}`)}}).requiredLevel(); got != want {
			t.Errorf("%s: level %d, want %d", field, got, want)
		}
	}
}
