package driver

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"warren/frontend/mqtt/wire"
	"warren/test/sim/mqtt/model"
	"warren/test/sim/mqtt/ops"
	"warren/test/sim/remote"
)

// stranger returns the name and password of the user who may use all queues of the program, but read no topic.
func (p *program) stranger() string { return p.vhost + "-stranger" }

func (p *program) addStranger() error {
	if !p.hasStranger {
		return nil
	}
	put := func(path string, body object) error {
		return remote.Request(p.cluster(), 0, http.MethodPut, path+"/"+p.stranger(), body, nil)
	}
	return errors.Join(
		put("/api/users", object{"password": p.stranger(), "tags": ""}),
		put("/api/permissions/"+p.vhost, object{"configure": ".*", "write": ".*", "read": ".*"}),
		put("/api/topic-permissions/"+p.vhost, object{"exchange": exchange, "write": ".*", "read": "^$"}),
	)
}

// impersonate asks for the device's session as the stranger. The expected refusal is not recorded, so the model allows
// it no effect. Any other result is recorded as a failed CONNECT, which only a fault explains.
func (d *device) impersonate(node int) {
	client, err := d.dial(node, wire.V311)
	if err != nil {
		return
	}
	defer client.Conn.Close()
	r := &model.Connection{Device: d.number, Node: d.cluster().Node(node), Expiry: time.Duration(d.ExpirySeconds) * time.Second, Sent: d.Now(), Accepted: model.Never}
	ack, err := client.Connect(&wire.Connect{ClientID: ops.ClientID(d.number), User: d.vhost + ":" + d.stranger(), Password: d.stranger()})
	if err == nil && ack.Reason == wire.NotAuthorized {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	r.Number, r.Ended, r.Closed = len(d.history.Connections), d.Now(), d.Now()
	r.Failure = fmt.Sprintf("the stranger has got %+v, %v", ack, err)
	d.history.Connections = append(d.history.Connections, r)
}
