package migration

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"warren/amqp/client"
	"warren/bridge/pump"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

const (
	// stopWait is how long the links may take to stop gracefully.
	stopWait = 20 * time.Second
	stopPoll = 200 * time.Millisecond
)

// Finish ends the migration and starts the paused links, unless RabbitMQ has clients or messages.
// A call that was interrupted can be repeated.
func (s *Service) Finish(ctx context.Context) (result api.MigrationResult, _ error) {
	v, st, err := s.currentMigration(ctx)
	if err != nil {
		return result, err
	}
	if !st.Finished {
		imported, err := s.synchronize(ctx, v, st)
		if err != nil {
			return result, err
		}
		if result.Notes = imported.problems; imported.isIncomplete() {
			return result, api.Refused(api.ExitUnavailable, "the migration goes on, because Warren could discard messages that RabbitMQ routes; "+
				"remove the cause, or delete the definition on RabbitMQ:\n%s", formatList(imported.problems))
		}
		if st, err = s.stopPermanently(ctx, st, &result); err != nil {
			return result, err
		}
	}
	for _, l := range pausedLinks(s.Metadata.View()) {
		note := "Started " + l.describeLink() + "."
		if err := s.startLink(ctx, l); isInvalidDefinition(err) {
			note = "Not started; correct it and set it again: " + errorLine(err)
		} else if err != nil {
			return result, fmt.Errorf("run warren migrate finish again: %w", err)
		}
		result.Notes = append(result.Notes, note)
	}
	result.Notes = append(result.Notes, "The migration is finished. Stop RabbitMQ, so that no client returns to it.")
	return result, s.deleteState(ctx, st)
}

func isInvalidDefinition(err error) bool {
	refusal, ok := errors.AsType[*api.Error](err)
	return ok && refusal.Exit == api.ExitData
}

// stopPermanently stops the links if RabbitMQ is unused. It checks that twice. A passive declare does not
// count the messages that a link holds, so only the second check, after the links have stopped, is
// conclusive.
func (s *Service) stopPermanently(ctx context.Context, st *state, result *api.MigrationResult) (*state, error) {
	if err := s.checkRabbitMQUnused(ctx, st, 1); err != nil {
		return nil, err
	}
	st, running, err := s.stopLinks(ctx, st)
	if err == nil && len(running) > 0 {
		err = api.Refused(api.ExitUnavailable, "the migration goes on, because some links could not stop in order:\n%s", formatList(running))
	}
	if err == nil {
		err = s.checkRabbitMQUnused(ctx, st, 0)
	}
	if err != nil {
		cleanupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopWait)
		defer cancel()
		_ = s.resumeLinks(cleanupCtx, st) // if this fails, the coordinator resumes the links
		return nil, err
	}
	result.Notes = append(result.Notes, s.describeDuplicates(st))
	return s.updateState(ctx, st, func(st *state) { st.Finished = true })
}

func (s *Service) describeDuplicates(st *state) string {
	v, total := s.Metadata.View(), uint64(0)
	for _, r := range recordsOf(v) {
		q, _ := queueStatus(v, st, r, api.LinkStatus{})
		total += q.InDoubt
	}
	return fmt.Sprintf("Possible duplicates: %d.", total)
}

// checkRabbitMQUnused returns an error if RabbitMQ has clients or messages. linkConsumers is the number of consumers
// per queue that are tolerated because they may belong to a link.
func (s *Service) checkRabbitMQUnused(ctx context.Context, st *state, linkConsumers uint32) error {
	remote := s.rabbitMQ(st.Source)
	clients, err := remote.clients(ctx)
	if err != nil {
		return err
	}
	var uses []string
	for _, c := range clients {
		uses = append(uses, describeClient(c)+" has "+pluralize(c.Connections, "connection"))
	}
	queues, err := remote.queues(ctx)
	if err != nil {
		return err
	}
	conns := map[string]*client.Conn{}
	for _, q := range queues {
		if q.Exclusive || q.Type == "stream" { // an exclusive queue's client is listed above, and a stream is never emptied
			continue
		}
		if conns[q.VHost] == nil {
			if conns[q.VHost], err = s.dial(ctx, st.Source, q.VHost, "finish"); err != nil {
				return err
			}
			defer conns[q.VHost].Close()
		}
		reply, err := pump.Change(ctx, conns[q.VHost], mq.QueueDeclare{Name: q.Name, Passive: true})
		switch {
		case err != nil:
			uses = append(uses, fmt.Sprintf("%s cannot be checked: %v", q.objectKey(), err))
		case !q.isRunning(): // its counts would read 0
			uses = append(uses, fmt.Sprintf("%s cannot be checked: its state is %s", q.objectKey(), q.State))
		case reply.Messages > 0:
			uses = append(uses, fmt.Sprintf("%s has %s", q.objectKey(), pluralize(int(reply.Messages), "message")))
		case q.notReadyCount() > 0: // a passive declare does not count them
			uses = append(uses, fmt.Sprintf("%s had %s awaiting an acknowledgement, a retry or dead-lettering a few seconds ago", q.objectKey(), pluralize(q.notReadyCount(), "message")))
		case reply.Consumers > linkConsumers:
			uses = append(uses, fmt.Sprintf("%s has consumers", q.objectKey()))
		}
	}
	if len(uses) > 0 {
		return api.Refused(api.ExitUnavailable, "RabbitMQ is still in use, so the migration goes on. Move its clients, delete its shovels and upstreams, "+
			"and run warren migrate switch for the remaining queues:\n%s", formatList(uses))
	}
	return nil
}

// stopLinks asks the links to stop gracefully, and describes those that are still running after stopWait.
func (s *Service) stopLinks(ctx context.Context, st *state) (_ *state, running []string, err error) {
	if st, err = s.updateState(ctx, st, func(st *state) { st.StopToken = rand.Text() }); err != nil {
		return st, nil, err
	}
	for deadline := time.Now().Add(stopWait); ; {
		links, _, err := s.linkStatuses(ctx, st)
		v := s.Metadata.View()
		running = nil
		for _, r := range recordsOf(v) {
			if l := links[r.objectKey()]; l.Fields[fieldStopped] != st.StopToken && v.Queue(r.stored.VHost, r.Queue) != nil {
				running = append(running, fmt.Sprintf("%s: %s", r.objectKey(), cmp.Or(l.Reason, l.Progress.Blocked, l.State)))
			}
		}
		if err != nil || len(running) == 0 || time.Now().After(deadline) {
			return st, running, err
		}
		if err := sleep(ctx, stopPoll); err != nil {
			return st, running, err
		}
	}
}

func (s *Service) resumeLinks(ctx context.Context, st *state) error {
	_, err := s.updateState(ctx, st, func(st *state) { st.StopToken = "" })
	return err
}

// deleteState removes the migration. The state parameter is removed last, so that an interrupted command can
// be repeated. The hosts of the links then delete the ledgers.
func (s *Service) deleteState(ctx context.Context, st *state) error {
	return s.commit(ctx, append(removeRecords(s.Metadata.View()), meta.ParameterClear{VHost: st.stored.VHost, Component: component, Name: stateName}))
}

// Abandon ends the migration, and leaves all messages where they are. The paused links never start.
// It works without RabbitMQ.
func (s *Service) Abandon(ctx context.Context) (result api.MigrationResult, _ error) {
	_, st, err := s.currentMigration(ctx)
	if err != nil {
		return result, err
	}
	if !st.Finished {
		var running []string
		if st, running, err = s.stopLinks(ctx, st); err != nil {
			return result, err
		}
		if len(running) > 0 {
			result.Notes = append(result.Notes, "These links could not stop in order, so both brokers may have their last round:\n"+formatList(running))
		}
		result.Notes = append(result.Notes, s.describeDuplicates(st))
	}
	result.Notes = append(result.Notes, "The migration is abandoned. Messages and definitions stay where they are.")
	return result, s.deleteState(ctx, st)
}
