package driver

import (
	"bufio"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"warren/test/sim/remote"
	"warren/test/sim/stream/model"
	"warren/test/sim/stream/ops"
)

// subscribeHeaders returns the headers of a SUBSCRIBE that corresponds to the reader's basic.consume.
func (p *program) subscribeHeaders(r *model.Reading) []string {
	id := strings.TrimPrefix(r.Step.Name, ops.STOMPTagPrefix)
	if id == "" {
		id = "reader"
	}
	headers := []string{"id:" + id, "destination:/amq/queue/" + streamName, "ack:client-individual", fmt.Sprint("prefetch-count:", r.Step.Credit), "receipt:subscribed"}
	for _, f := range p.consumeArguments(r) {
		switch value := f.Value.(type) {
		case int64:
			f.Value = fmt.Sprint("offset=", value)
		case time.Time:
			f.Value = fmt.Sprint("timestamp=", value.Unix())
		}
		headers = append(headers, fmt.Sprint(f.Key, ":", f.Value))
	}
	return headers
}

func (p *program) readSTOMP(ctx context.Context, r *model.Reading) error {
	dialCtx, cancel := context.WithTimeout(context.Background(), remote.ResponseWait)
	defer cancel()
	conn, err := p.cluster.DialSTOMP(dialCtx, p.cluster.Node(r.Step.Node))
	if err != nil {
		return err
	}
	defer conn.Close()
	frames := bufio.NewReader(conn)
	setTimeout := func(d time.Duration) { _ = conn.SetDeadline(time.Now().Add(d)) }
	send := func(command string, headers ...string) {
		_, _ = conn.Write(remote.AppendSTOMP(nil, command, nil, headers...)) // the next read reports a failed connection
	}
	expect := func(command string) (remote.STOMPFrame, error) {
		f, err := remote.ReadSTOMP(frames)
		if err == nil && f.Command != command {
			err = fmt.Errorf("got %s %s instead of %s", f.Command, f.Headers["message"], command)
		}
		return f, err
	}
	setTimeout(remote.ResponseWait)
	send("CONNECT", "accept-version:1.2", "host:"+p.vhost, "login:guest", "passcode:guest")
	if _, err := expect("CONNECTED"); err != nil {
		return err
	}
	send("SUBSCRIBE", p.subscribeHeaders(r)...)
	if _, err := expect("RECEIPT"); err != nil {
		return err
	}
	p.recordSubscribed(r)
	setTimeout(time.Hour)
	defer context.AfterFunc(ctx, func() {
		setTimeout(remote.ResponseWait)
		p.withHistory(func(*model.History) { send("DISCONNECT", "receipt:disconnected") })
	})()
	for {
		f, err := expect("MESSAGE")
		if err != nil {
			return err
		}
		offset, err := strconv.Atoi(f.Headers["x-stream-offset"])
		if err != nil {
			f.Body = nil // recorded as corrupt
		}
		p.recordDelivery(r, offset, f.Body)
		p.acknowledge(ctx, r, func() { send("ACK", "id:"+f.Headers["ack"]) })
	}
}
