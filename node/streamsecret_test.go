package node

import (
	"errors"
	"testing"

	"warren/frontend/stream/wire"
	"warren/fsm/meta"
	"warren/internal/simtime"
)

func TestStreamSecretUpdateReportsLostVHost(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		_, nodes := startOnOwnHosts(t, 1)
		n := nodes[0]
		conn, err := n.dialTCP("tcp", n.stream)
		mustSucceed(t, err)
		defer conn.Close()
		c, err := wire.Connect(conn, "guest", "guest", "/")
		mustSucceed(t, err)
		n.propose(meta.PermissionClear{User: "guest", VHost: "/"})
		_, err = c.Call(&wire.SaslAuthenticate{Mechanism: "PLAIN", Data: []byte("\x00guest\x00guest")})
		if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.VHostAccessFailure {
			t.Errorf("got %v, want %v", err, wire.VHostAccessFailure)
		}
	})
}
