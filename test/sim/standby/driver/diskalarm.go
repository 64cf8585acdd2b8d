package driver

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"warren/management/api"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/standby/ops"
)

const (
	// paddingQueue is unknown to the model. Replacing its message makes the primary's state smaller than the standby's.
	paddingQueue = "padding"
	paddingPath  = "/api/queues/" + vhost + "/" + paddingQueue
	paddingBytes = 20_000
	// alarmTime is long enough for two rounds to wait for space, of which the first may still have the padding.
	alarmTime = 28 * time.Second
)

// raiseDiskAlarm executes a DiskAlarm step. The standby must then catch up, and be as complete as any other.
func (o *operator) raiseDiskAlarm(step ops.Step) {
	o.retry("take the padding", func() error { return o.replacePadding(paddingBytes) })
	if !o.catchUp() {
		return
	}
	_ = o.setDiskFreeLimit("1000000GB") // a node that misses it has no alarm
	time.Sleep(runner.Milliseconds(step.GapMs))
	o.retry("drop the padding", func() error { return o.replacePadding(1) })
	time.Sleep(alarmTime)
	o.retry("end its disk alarm", func() error { return o.setDiskFreeLimit("1MB") })
	o.catchUp()
}

// replacePadding leaves one message of the given size in the primary's paddingQueue.
func (o *operator) replacePadding(bytes int) error {
	c := o.Clusters[o.primary]
	queue := map[string]any{"durable": true, "arguments": map[string]int{"x-max-length": 1}}
	message := map[string]any{
		"routing_key": paddingQueue, "properties": map[string]int{"delivery_mode": 2},
		"payload": strings.Repeat("x", bytes), "payload_encoding": "string",
	}
	return errors.Join(
		remote.Request(c, o.node, http.MethodPut, paddingPath, queue, nil),
		remote.Request(c, o.node, http.MethodPost, "/api/exchanges/"+vhost+"/amq.default/publish", message, nil),
	)
}

// setDiskFreeLimit sets the limit on each node of the standby.
func (o *operator) setDiskFreeLimit(limit string) (err error) {
	c, request := o.Clusters[1-o.primary], api.Request{Verb: "set_disk_free_limit", Args: []string{limit}}
	for member := range c.Size() {
		err = errors.Join(err, remote.Request(c, member, http.MethodPost, api.ControlPath, request, nil))
	}
	return err
}
