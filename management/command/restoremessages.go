package command

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"sync"
	"time"

	"warren/management/api"
	"warren/management/backup"
	"warren/management/client"
	"warren/management/command/output"
)

const (
	// restoreRetryTimeout is how long a restore retries a failing node.
	restoreRetryTimeout  = time.Minute
	restoreRetryInterval = time.Second
	// restoreQuietWait is how long it does so without saying why. An election, or freeing the log's space, takes less.
	restoreQuietWait = 3 * time.Second
)

// restoreResults collects the responses to the pieces, which arrive concurrently.
type restoreResults struct {
	mu                       sync.Mutex
	sentCount, enqueuedCount int
	mqttSent, mqttAdded      int // sessions, inbound QoS 2 messages and retained messages
	missingQueues            []string
	conflicts                []string                 // queues and streams that cannot accept their messages, with the reasons
	overLimit                []string                 // queues whose length limits would drop messages, with the reasons
	limited                  map[string]limitRemovals // by the printable name of the queue
	announcedAt              time.Time                // of the last warning about a wait
}

// limitRemovals counts what the length limit of a queue has removed during the restore.
type limitRemovals struct {
	dropped, deadLettered uint64
	isUncounted           bool // in at least one piece
}

// interruptedError is the reason why a restore that has changed something cannot go on.
type interruptedError struct{ reason string }

func (e *interruptedError) Error() string { return e.reason }

// sendMessages sends the messages of the selected queues.
func (r *restore) sendMessages(ctx context.Context, src io.Reader) error {
	err := r.plan.EachPiece(src, r.isSelected, func(q *backup.Queue, p *backup.Piece) (bool, error) {
		return r.uploadPiece(ctx, q, p)
	})

	if e, isInterrupted := errors.AsType[*interruptedError](err); isInterrupted {
		return client.Fail(api.ExitUnavailable, "%v\n%d messages were restored. Run the command again: it resumes without duplicating messages.", e, r.enqueuedCount)
	}
	return asDataError(err)
}

// asDataError gives an exit code to an error that has none.
func asDataError(err error) error {
	if _, hasExit := errors.AsType[*client.Error](err); hasExit || err == nil {
		return err
	}
	return client.Fail(api.ExitData, "%v", err)
}

// post retries a request while the node is unavailable. That is safe, because each message is enqueued at most once.
func (r *restore) post(ctx context.Context, path string, body []byte) ([]byte, error) {
	retry := time.NewTicker(restoreRetryInterval)
	defer retry.Stop()
	for start := time.Now(); ; {
		response, err := r.nodes.Upload(ctx, path, body)
		if err == nil || r.plan == nil { // without a plan, nothing has been changed
			return response, err
		}

		var cliErr *client.Error
		reason := strings.TrimPrefix(err.Error(), "Error:\n")
		if !errors.As(err, &cliErr) || cliErr.Exit != api.ExitUnavailable || ctx.Err() != nil || time.Since(start) > restoreRetryTimeout {
			return nil, &interruptedError{reason}
		}
		r.announceWait(start, reason)

		select {
		case <-retry.C:
		case <-ctx.Done():
		}
	}
}

// announceWait warns once for all requests that wait together.
func (r *restore) announceWait(since time.Time, reason string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(since) >= restoreQuietWait && r.announcedAt.Before(since) {
		r.line.warn("the restore waits for up to %.0f s: %s", restoreRetryTimeout.Seconds(), reason)
		r.announcedAt = time.Now()
	}
}

// uploadPiece returns when the messages of a piece are in the queue. accepted is false if the queue is missing or
// cannot accept the piece.
func (r *restore) uploadPiece(ctx context.Context, q *backup.Queue, p *backup.Piece) (accepted bool, err error) {
	if r.line.Switch("dry-run") {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.sentCount += p.Messages
		return true, nil
	}

	response, err := r.post(ctx, r.plan.UploadPath(r.line.Switch("force")), p.Bytes())
	if err != nil {
		return false, err
	}

	var result api.Restored
	if err := json.Unmarshal(response, &result); err != nil {
		return false, client.Fail(api.ExitSoftware, "the node's response is malformed: %v", err)
	}
	return r.add(q, p, &result), nil
}

// add counts the response to a piece, and reports whether the queue has accepted it.
func (r *restoreResults) add(q *backup.Queue, p *backup.Piece, result *api.Restored) (accepted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if q.Kind == backup.KindMQTT && !result.Missing {
		r.mqttSent, r.mqttAdded = r.mqttSent+p.Messages, r.mqttAdded+result.Entered
		return true
	}

	r.enqueuedCount += result.Entered
	r.addLimitRemovalsLocked(q, result)
	switch {
	case result.Missing:
		r.missingQueues = append(r.missingQueues, q.String())
	case result.OverLimit != "":
		r.sentCount += result.Entered
		r.overLimit = append(r.overLimit, q.Printable()+": "+output.Printable(result.OverLimit))
	case result.Conflict != "":
		r.sentCount, r.conflicts = r.sentCount+result.Entered, append(r.conflicts, q.String()+": "+result.Conflict)
	default:
		r.sentCount, accepted = r.sentCount+p.Messages, true
	}
	return accepted
}

func (r *restoreResults) addLimitRemovalsLocked(q *backup.Queue, result *api.Restored) {
	if result.Dropped+result.DeadLettered == 0 && !result.Uncounted {
		return
	}

	removals := r.limited[q.Printable()]
	removals.dropped += result.Dropped
	removals.deadLettered += result.DeadLettered
	removals.isUncounted = removals.isUncounted || result.Uncounted
	r.limited[q.Printable()] = removals
}
