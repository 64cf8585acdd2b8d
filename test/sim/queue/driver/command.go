package driver

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"warren/management/api"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

const (
	// loginPause is the interval between the attempts of a login step.
	loginPause = 40 * time.Millisecond
	// busyPause is the interval between the attempts of a command on a node that runs too many.
	busyPause = 50 * time.Millisecond
)

// runCommand runs and records a command. Only the model judges its outcome.
func (d *Driver) runCommand(s ops.Step) { _ = d.tryCommand(s) }

// tryCommand is like runCommand, for a caller that depends on the command's success.
func (d *Driver) tryCommand(s ops.Step) error {
	d.mu.Lock()
	r := d.recordRequest(s, nil)
	if s.Op == ops.AddUser || s.Op == ops.ChangePassword {
		d.password = s.Password
	}
	d.mu.Unlock()
	err := d.sendCommand(d.nodeForStep(s), r)
	d.mu.Lock()
	defer d.mu.Unlock()
	r.To, r.Outcome = d.now(), commandOutcome(s.Op, err)
	if err != nil {
		r.Error = err.Error()
		return fmt.Errorf("%s: %w", s.Op, err)
	}
	return nil
}

func (d *Driver) nodeForStep(s ops.Step) int { return d.broker.Node(d.clientSpecs[s.Client].Node) }

// errNothingToDo is returned if a command has nothing to act on, such as a restore without a backup.
var errNothingToDo = errors.New("nothing to do")

// commandOutcome classifies a command's error. It returns Refused only if the command has certainly changed nothing.
func commandOutcome(op ops.Op, err error) history.Outcome {
	var dialErr *net.OpError
	var apiErr *api.Error
	switch {
	case err == nil:
		return history.Done
	case errors.Is(err, errNothingToDo):
		return history.Refused
	case op == ops.Restore || op == ops.Import: // can fail halfway
		return history.Unknown
	case errors.As(err, &dialErr) && dialErr.Op == "dial",
		errors.As(err, &apiErr) && (apiErr.Exit == api.ExitUsage || apiErr.Exit == api.ExitData || apiErr.Exit == api.ExitNoUser):
		return history.Refused
	}
	return history.Unknown
}

func (d *Driver) sendCommand(node int, r *history.Request) error {
	if r.Group {
		return d.retryGroup(node, r)
	}
	if r.AsUser {
		return d.moveAsUser(node, r)
	}
	switch r.Op {
	case ops.Backup:
		return d.makeBackup(node, r)
	case ops.Restore:
		return d.restore(node, r)
	case ops.Import:
		return d.importDefinitions(node, r.Step)
	case ops.ChangeQueue, ops.FinishChange:
		return d.changeQueue(node, r.Step)
	case ops.CancelMove:
		return d.runOnFirstRow(node, api.Request{Verb: "list_moves"}, "id", r.Op)
	case ops.CancelDelayed, ops.SendDelayed:
		return d.runOnFirstRow(node, api.Request{Verb: "list_delayed_messages", Args: []string{r.Exchange}}, "position", r.Op)
	}
	_, err := d.sendControlRequest(node, d.commandLine(d.withBrokerNames(r.Step)))
	if err == nil && r.Op == ops.AddVHost {
		_, err = d.sendControlRequest(node, api.Request{Verb: "set_permissions", Args: []string{adminUser, ".*", ".*", ".*"}})
	}
	return err
}

// runOnFirstRow runs the list command, and then runs op with the given column of the first row as its last
// argument.
func (d *Driver) runOnFirstRow(node int, list api.Request, column string, op ops.Op) error {
	reply, err := d.sendControlRequest(node, list)
	if err != nil || len(reply.Rows) == 0 {
		return errors.Join(errNothingToDo, err)
	}
	_, err = d.sendControlRequest(node, api.Request{Verb: string(op), Args: append(list.Args, fmt.Sprint(reply.Rows[0][column]))})
	return err
}

// commandLine returns the arguments and options of a command.
func (d *Driver) commandLine(s ops.Step) api.Request {
	r := api.Request{Verb: string(s.Op), Options: map[string]string{}}
	setOptionIf := func(present bool, name, value string) {
		if present {
			r.Options[name] = value
		}
	}
	switch s.Op {
	case ops.SetPolicy, ops.SetOperatorPolicy:
		definition, _ := json.Marshal(s.Args) // cannot fail for this value
		r.Args = []string{s.Name, s.Pattern, string(definition)}
		setOptionIf(true, "priority", strconv.Itoa(s.Priority))
		setOptionIf(s.Op == ops.SetOperatorPolicy, "apply-to", "queues")
	case ops.ClearPolicy, ops.ClearOperatorPolicy:
		r.Args = []string{s.Name}
	case ops.AddVHost, ops.DeleteVHost, ops.DeleteUser, ops.ClearPassword, ops.ClearPermissions, ops.ClearTopicPermissions:
		r.Args = []string{d.name}
	case ops.AddUser, ops.ChangePassword:
		r.Args = []string{d.name, s.Password}
	case ops.SetUserTags:
		r.Args = []string{d.name}
		if s.Tag != "" {
			r.Args = append(r.Args, s.Tag)
		}
	case ops.SetPermissions:
		r.Args = []string{d.name, s.Pattern, s.Pattern, s.Pattern}
	case ops.SetTopicPermissions:
		r.Args = []string{d.name, s.Exchange, s.Pattern, ".*"}
	case ops.SetVHostLimits:
		r.Args = []string{fmt.Sprintf(`{"max-queues": %d}`, s.Count)}
		if s.MaxBytes > 0 {
			r.Args = []string{fmt.Sprintf(`{"max-bytes": %d}`, s.MaxBytes)}
		}
	case ops.CloseAllConnections:
		r.Args = []string{"test"}
	case ops.CloseUserConnections:
		r.Args = []string{d.name, "test"}
	case ops.ForceDeleteQueue, ops.ForcePurge, ops.DropWaiting, ops.PauseQueue, ops.ResumeQueue, ops.MoveQueue, ops.MoveMessages:
		r.Args = []string{s.Queue}
		setOptionIf(s.IfEmpty, "if-empty", "true")
		setOptionIf(s.IfUnused, "if-unused", "true")
		setOptionIf(s.ToOrigin, "to-origin", "true")
		setOptionIf(s.Discard, "delete", "true")
		setOptionIf(s.Copy, "copy", "true")
		setOptionIf(s.ToQueue != "", "to-queue", s.ToQueue)
		setOptionIf(s.ToExchange != "", "to-exchange", s.ToExchange)
		setOptionIf(s.Key != "", "routing-key", s.Key)
		setOptionIf(s.Rate > 0, "rate", strconv.Itoa(s.Rate))
	}
	return r
}

// sendControlRequest sends a command for the schedule's vhost.
// sendControlRequest sends a command. All programs share the few commands that a node runs concurrently, so it
// repeats a command that the node has refused for that reason.
func (d *Driver) sendControlRequest(node int, r api.Request) (reply api.Reply, err error) {
	r.VHost = d.name
	request, err := json.Marshal(r)
	if err != nil {
		return reply, err
	}
	response, err := d.doHTTP(node, http.MethodPost, api.ControlPath, request, adminUser, adminPassword)
	for start := time.Now(); isBusy(err) && time.Since(start) < responseWait; {
		pause(busyPause)
		response, err = d.doHTTP(node, http.MethodPost, api.ControlPath, request, adminUser, adminPassword)
	}
	if err != nil {
		return reply, err
	}
	decoder := json.NewDecoder(bytes.NewReader(response))
	decoder.UseNumber()
	return reply, decoder.Decode(&reply)
}

// isBusy reports whether a node has refused a command before reading it, because it runs too many.
func isBusy(err error) bool {
	var apiErr *api.Error
	return errors.As(err, &apiErr) && strings.HasPrefix(apiErr.Reason, "too many concurrent commands")
}

// doHTTP returns the body of a response with status 200. Any other status is a *statusError that wraps an *api.Error.
func (d *Driver) doHTTP(node int, method, path string, body []byte, user, password string) ([]byte, error) {
	return d.doHTTPWithin(responseWait, node, method, path, body, user, password)
}

func (d *Driver) doHTTPWithin(timeout time.Duration, node int, method, path string, body []byte, user, password string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	client, base := d.broker.HTTP(node)
	request, err := http.NewRequestWithContext(ctx, method, base+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.SetBasicAuth(user, password)
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode == http.StatusOK {
		return text, err
	}
	apiErr := &api.Error{Reason: fmt.Sprintf("status %d: %s", response.StatusCode, text)}
	_ = json.Unmarshal(text, apiErr) // a body that is not JSON leaves the default reason
	return nil, &statusError{apiErr, response.StatusCode}
}

// statusError is an API error with its HTTP status.
type statusError struct {
	error
	code int
}

func (e *statusError) Unwrap() error { return e.error }

// tryLogins tries the restricted user's credentials several times, on each node in turn.
func (d *Driver) tryLogins(s ops.Step) {
	for i := range max(s.Count, 1) {
		node := d.broker.Node(d.clientSpecs[s.Client].Node + i)
		if s.Op == ops.HTTPLogin {
			d.runningSteps.Go(func() { d.httpLogin(node, s) })
		} else {
			d.runningSteps.Go(func() {
				if c, _ := d.connect(node, nil, d.clientSpecs[s.Client], s.Password); c != nil {
					c.close()
				}
			})
		}
		pause(loginPause)
	}
}

func (d *Driver) httpLogin(node int, s ops.Step) {
	d.mu.Lock()
	r := d.recordRequest(s, nil)
	d.mu.Unlock()
	_, err := d.doHTTP(node, http.MethodGet, "/api/whoami", nil, d.name, s.Password)
	d.mu.Lock()
	defer d.mu.Unlock()
	r.To, r.Outcome = d.now(), history.Done
	if err != nil {
		r.Outcome = history.Refused
	}
}
