package protocols

import (
	"errors"
	"testing"

	"warren/frontend/stream/wire"
	"warren/fsm/meta"
	"warren/internal/simtime"
	"warren/node/nodetest"
)

func TestStreamSecretUpdateReportsLostVHost(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		_, nodes := nodetest.StartOnOwnHosts(t, 1)
		n := nodes[0]
		conn, err := n.DialTCP("tcp", n.Stream)
		nodetest.MustSucceed(t, err)
		defer conn.Close()
		c, err := wire.Connect(conn, "guest", "guest", "/")
		nodetest.MustSucceed(t, err)
		n.Propose(meta.PermissionClear{User: "guest", VHost: "/"})
		_, err = c.Call(&wire.SaslAuthenticate{Mechanism: "PLAIN", Data: []byte("\x00guest\x00guest")})
		if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.VHostAccessFailure {
			t.Errorf("got %v, want %v", err, wire.VHostAccessFailure)
		}
	})
}
