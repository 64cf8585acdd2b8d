package driver

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"warren/management/api"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

const (
	// movePollInterval is the interval between progress requests. It is shorter than the broker's pause
	// between two steps of a move.
	movePollInterval = 100 * time.Millisecond
	// movePollsMax limits the number of progress requests. A move that takes longer has an unknown outcome.
	movePollsMax = 100
	// retryPause simulates the time that an operator takes to confirm the retry of a group of dead letters.
	retryPause = 200 * time.Millisecond
)

// moveAsUser begins a move over the HTTP API as the restricted user, and records its progress.
func (d *Driver) moveAsUser(node int, r *history.Request) error {
	d.mu.Lock()
	r.Password = d.password
	d.mu.Unlock()
	path := "/api/warren/queues/" + url.PathEscape(d.name) + "/" + r.Queue + "/moves"
	response, err := d.doHTTP(node, http.MethodPost, path, moveBody(r.Step), d.name, r.Password)
	if status := (*statusError)(nil); errors.As(err, &status) && status.code < http.StatusInternalServerError {
		return errors.Join(errNothingToDo, err)
	}
	var m api.Move
	if err != nil || json.Unmarshal(response, &m) != nil {
		return fmt.Errorf("no move in the response %q: %w", response, err)
	}
	d.mu.Lock()
	r.AcceptedAt = d.now()
	d.mu.Unlock()
	return d.watchMove(node, m.ID, r)
}

// retryGroup lists the dead letters of a queue as the administrator, pauses so that more can arrive, and then
// retries the largest group.
func (d *Driver) retryGroup(node int, r *history.Request) error {
	vhost := url.PathEscape(d.name)
	response, err := d.doHTTP(node, http.MethodGet, "/api/warren/dead-letters/"+vhost+"?queue="+r.Queue, nil, adminUser, adminPassword)
	var inbox api.Inbox
	if err != nil || json.Unmarshal(response, &inbox) != nil || len(inbox.Groups) == 0 {
		return errors.Join(errNothingToDo, err)
	}
	g := inbox.Groups[0]
	d.mu.Lock()
	r.RetriedGroup, r.CountedAt = history.Death{Queue: g.Origin, Reason: g.Reason}, d.now()
	d.mu.Unlock()
	pause(retryPause)
	body, _ := json.Marshal(map[string]any{ // cannot fail for this value
		"to": map[string]any{"origin": true}, "rate": r.Rate, "queue_id": g.QueueID,
		"dead_letters": api.DeadLetterSelection{Origin: g.Origin, Reason: g.Reason, FirstPosition: g.FirstPosition, LastPosition: g.LastPosition},
	})
	response, err = d.doHTTP(node, http.MethodPost, "/api/warren/queues/"+vhost+"/"+r.Queue+"/moves", body, adminUser, adminPassword)
	var m api.Move
	if err != nil || json.Unmarshal(response, &m) != nil {
		return fmt.Errorf("no move in the response %q: %w", response, err)
	}
	return d.watchMove(node, m.ID, r)
}

// watchMove polls a move as the administrator, until it ends.
func (d *Driver) watchMove(node int, id string, r *history.Request) error {
	movedCount, previousPollAt := uint64(0), r.From
	for range movePollsMax {
		d.mu.Lock()
		polledAt := d.now()
		d.mu.Unlock()
		response, err := d.doHTTP(node, http.MethodGet, "/api/warren/moves/"+id, nil, adminUser, adminPassword)
		var m api.Move
		if err != nil || json.Unmarshal(response, &m) != nil {
			return fmt.Errorf("no progress in the response %q: %w", response, err)
		}
		if m.Moved > movedCount {
			d.mu.Lock()
			r.Progress = append(r.Progress, history.Span{From: previousPollAt, To: d.now()})
			d.mu.Unlock()
		}
		movedCount, previousPollAt = m.Moved, polledAt
		switch {
		case m.State == "failed":
			return errors.New(m.Reason)
		case m.Ended():
			return nil
		}
		pause(movePollInterval)
	}
	return errors.New("the move is still running")
}

func moveBody(s ops.Step) []byte {
	body := map[string]any{"copy": s.Copy, "delete": s.Discard, "rate": s.Rate}
	switch {
	case s.ToOrigin:
		body["to"] = map[string]any{"origin": true}
	case s.ToQueue != "":
		body["to"] = map[string]any{"queue": s.ToQueue}
	case s.ToExchange != "" && s.Key != "":
		body["to"] = map[string]any{"exchange": s.ToExchange, "routing_key": s.Key}
	case s.ToExchange != "":
		body["to"] = map[string]any{"exchange": s.ToExchange}
	}
	text, _ := json.Marshal(body) // cannot fail for this value
	return text
}
