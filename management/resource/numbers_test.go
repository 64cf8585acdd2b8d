package resource

import (
	"testing"

	"warren/fsm/meta"
	"warren/management/definitions"
	"warren/mq/basic"
)

func TestLimitWithDecimalPoint(t *testing.T) {
	n := newTestNode()
	doRequest(t, handlerFor(n, "guest", "administrator"), "PUT", "/api/parameters/vhost-limits/%2F/limits", `{"value":{"max-queues":10.0}}`, 201)

	const want = `{"max-queues":10}`
	if got, _ := n.View().Setting(meta.VHostLimitsSetting("/")); got != want {
		t.Errorf("the limits are %s, want %s", got, want)
	}
}

func TestExpirationWithDecimalPoint(t *testing.T) {
	o, err := definitions.ParseObject([]byte(`{"expiration":60000.0}`))
	if err != nil {
		t.Fatal(err)
	}
	if p, err := editProperties(basic.Properties{}, o, nil); err != nil || p.Expiration != "60000" {
		t.Errorf("the expiration is %q (%v), want 60000", p.Expiration, err)
	}
}
