package node

import (
	"testing"

	"warren/node/settings"
)

func TestAddedPortRecordsItsTLSOptions(t *testing.T) {
	for amqpsAddress, wantAdopted := range map[string]bool{"": true, ":5671": false} {
		var live, next settings.Config
		live.AMQPTLS.Listen = amqpsAddress
		next.STOMP.TLSListen, next.AMQPTLS.Verify = ":61614", true
		if err := adoptSharedTLS(&live, &next, next.Places()); (err == nil) != wantAdopted || live.AMQPTLS.Verify != wantAdopted {
			t.Errorf("AMQP's TLS port %q: err = %v, Verify = %v", amqpsAddress, err, live.AMQPTLS.Verify)
		}
	}
}
