package driver

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"warren/amqp/wire"
	"warren/management/api"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/undo/model"
	"warren/test/sim/undo/ops"
)

const (
	defaultRetentionMs = 24 * 3_600_000
	movePollPause      = 20 * time.Millisecond
)

// errNotSent is the error of a command that has not reached a node.
var errNotSent = errors.New("not sent")

// runCommand runs and records a command. Only the model judges its outcome. entry is that of an undo or an erasure.
func (p *program) runCommand(s ops.Step, entry *model.Entry) *model.Command {
	c := &model.Command{Span: span(p.Now(), model.Never), Step: s, Entry: entry, Outcome: model.Unknown}
	err := p.send(c)

	var dialErr *net.OpError
	isUnsent := errors.Is(err, errNotSent) || errors.As(err, &dialErr) && dialErr.Op == "dial"
	if err != nil {
		c.Error = err.Error()
	}
	switch {
	case isUnsent && s.Op != ops.Declare: // which has several requests
		return c
	case err == nil:
		c.Outcome, c.To = model.Done, p.Now()
	case isRefusal(err):
		c.Outcome, c.To = model.Failed, p.Now()
	}

	if !isRefusal(err) || !strings.Contains(c.Error, "nothing was changed") {
		p.addCommand(c)
	}
	return c
}

func (p *program) addCommand(c *model.Command) {
	p.record(func(h *model.History) {
		if c.Step.Op == ops.Retain {
			p.retentions = append(p.retentions, c)
		} else {
			h.Commands = append(h.Commands, c)
		}
	})
}

// isRefusal reports whether the broker has answered that it will do no more for a command.
func isRefusal(err error) bool {
	if err == nil {
		return false
	}

	hasText := func(text string) bool { return strings.Contains(err.Error(), text) }
	return errors.Is(err, remote.ErrNotFound) || slices.ContainsFunc([]string{"status 40", "NOT_FOUND", "PRECONDITION_FAILED"}, hasText)
}

func (p *program) send(c *model.Command) error {
	switch s := c.Step; s.Op {
	case ops.Declare:
		return p.declare(s.Node)
	case ops.Purge:
		return p.remove(s, p.queuePath(s.Queue)+"/contents", wire.QueuePurge{Queue: s.Queue})
	case ops.DeleteQueue:
		return p.remove(s, p.queuePath(s.Queue), wire.QueueDelete{Queue: s.Queue, IfEmpty: s.IfEmpty, IfUnused: s.IfUnused})
	case ops.DeleteExchange:
		return p.remove(s, "/api/exchanges/"+p.vhost+"/"+s.Queue, wire.ExchangeDelete{Exchange: s.Queue})
	case ops.DeleteVHost:
		return p.remove(s, "/api/vhosts/"+p.vhost, nil)
	case ops.DeleteMessages:
		return p.deleteMessages(s)
	case ops.MoveMessages:
		return p.control(s, "move_messages", map[string]string{"to-queue": s.ToQueue})
	case ops.MoveQueue:
		return p.control(s, "move_queue", nil)
	case ops.Limit:
		return p.setPolicy(c, "max-length", s.Count)
	case ops.TTL:
		return p.setPolicy(c, "message-ttl", ops.TTLMs)
	case ops.Take:
		return p.take(s)
	case ops.Retain:
		return p.retain(c)
	case ops.Undo:
		return p.undo(c)
	case ops.Replay:
		return p.replay(c)
	case ops.Erase:
		return p.request(s.Node, http.MethodDelete, "/api/warren/trash/"+c.Entry.ID, nil, nil)
	case ops.EmptyTrash:
		return p.request(s.Node, http.MethodDelete, "/api/warren/trash?vhost="+p.vhost, nil, nil)
	default:
		return fmt.Errorf("%w: there is no step %q", errNotSent, s.Op)
	}
}

func (p *program) request(node int, method, path string, body, result any) error {
	return remote.Request(p.Clusters[0], node, method, path, body, result)
}

func (p *program) queuePath(queue string) string { return "/api/queues/" + p.vhost + "/" + queue }

func (p *program) control(s ops.Step, verb string, options map[string]string) error {
	return p.request(s.Node, http.MethodPost, api.ControlPath, api.Request{Verb: verb, VHost: p.vhost, Args: []string{s.Queue}, Options: options}, nil)
}

// remove sends a DELETE request or, as a client, a method.
func (p *program) remove(s ops.Step, path string, method wire.Method) error {
	if !s.ByClient {
		return p.request(s.Node, http.MethodDelete, path+queryOf(s), nil, nil)
	}

	session, err := remote.Connect(p.Clusters[0], s.Node, p.vhost)
	if err != nil {
		return errors.Join(errNotSent, err)
	}
	defer session.Close()
	return session.Call(method)
}

func queryOf(s ops.Step) string {
	query := url.Values{}
	for name, isSet := range map[string]bool{"permanent": s.Permanent, "if-empty": s.IfEmpty, "if-unused": s.IfUnused} {
		if isSet {
			query.Set(name, "true")
		}
	}
	return "?" + query.Encode()
}

// deleteMessages deletes the ready messages of a queue, and waits for the end of that.
func (p *program) deleteMessages(s ops.Step) error {
	var m api.Move
	err := p.request(s.Node, http.MethodPost, "/api/warren/queues/"+p.vhost+"/"+s.Queue+"/moves"+queryOf(s), map[string]any{"delete": true}, &m)
	if err != nil {
		return err
	}

	for start := time.Now(); !m.Ended() && time.Since(start) < remote.ResponseWait; {
		time.Sleep(max(movePollPause, time.Since(start)/4))
		if p.request(s.Node, http.MethodGet, "/api/warren/moves/"+m.ID, nil, &m) != nil {
			break // that is no refusal of the deletion
		}
	}

	if m.State != "done" {
		return fmt.Errorf("the deletion is %s", m.State)
	}
	return nil
}

// take is also recorded as a consumer, because it holds its messages for a while.
func (p *program) take(s ops.Step) error {
	holder := &model.Consumer{Span: span(p.Now(), model.Never), Queue: s.Queue}
	p.record(func(h *model.History) { h.Consumers = append(h.Consumers, holder) })

	body := map[string]any{"count": s.Count, "ackmode": "ack_requeue_false", "encoding": "base64"}
	err := p.request(s.Node, http.MethodPost, p.queuePath(s.Queue)+"/get"+queryOf(s), body, nil)
	if err == nil || isRefusal(err) {
		p.record(func(*model.History) { holder.To = p.Now() })
	}
	return err
}

// setPolicy gives a queue a policy for the time of a step.
func (p *program) setPolicy(c *model.Command, key string, value int) error {
	s := c.Step
	path := "/api/policies/" + p.vhost + "/" + s.Queue
	policy := map[string]any{"pattern": "^" + s.Queue + "$", "apply-to": "queues", "definition": map[string]any{key: value}}

	err := p.request(s.Node, http.MethodPut, path+queryOf(s), policy, nil)
	return p.revert(c, err, func(node int) error { return remote.Remove(p.Clusters[0], node, path) })
}

func (p *program) retain(c *model.Command) error {
	err := p.setRetention(c.Step.Node, c.Step.RetentionMs)
	return p.revert(c, err, func(node int) error { return p.setRetention(node, defaultRetentionMs) })
}

func (p *program) setRetention(node, ms int) error {
	return p.request(node, http.MethodPut, "/api/warren/trash/retention", map[string]any{"retention_ms": ms}, nil)
}

// revert ends a setting after the time of its step. It returns setErr, the result of the request that has made it.
func (p *program) revert(c *model.Command, setErr error, reversal func(node int) error) error {
	c.Effective.From = p.Now()
	time.Sleep(runner.Milliseconds(c.Step.LastsMs))
	c.Effective.To = p.Now()

	if err := retry(reversal); err != nil {
		p.report("progress", "the step %s could not be reverted: %v", c.Step.Op, err)
	}
	return setErr
}
