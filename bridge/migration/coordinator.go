package migration

import (
	"context"
	"fmt"
	"strings"
	"time"

	"warren/bridge"
	"warren/bridge/migration/policy"
	"warren/bridge/migration/rounds"
	"warren/fsm/meta"
	"warren/management/api"
)

const (
	// pollInterval is the shortest wait between two polls of RabbitMQ. Slow polls lengthen it, up to pollWaitMax.
	pollInterval = 2 * time.Second
	pollWaitMax  = 30 * time.Second
	// stoppedTimeMax is how long the links stay stopped before the coordinator assumes that the node running "warren
	// migrate finish" has failed, and resumes them.
	stoppedTimeMax = 3 * stopWait
	// problemsMax bounds the problems in a status.
	problemsMax = 10
)

// coordinate polls RabbitMQ's definitions and the consumers of both brokers, until it fails.
func (s *Service) coordinate(ctx context.Context, h bridge.Host, initial *state) error {
	var stopToken string
	var stoppedSince, renewedAt time.Time
	var expiryProblems []string
	for {
		pollStart := time.Now()
		current, err := s.Metadata.Current(ctx)
		if err != nil {
			return err
		}
		if time.Since(renewedAt) >= renewInterval {
			if expiryProblems, err = s.renewExpiringQueues(ctx, current.View(), initial); err != nil {
				expiryProblems = []string{"queues may expire in RabbitMQ: " + err.Error()}
			}
			renewedAt, pollStart = time.Now(), time.Now()
		}
		var result importResult
		switch st := initial.reload(current.View()); {
		case st == nil || st.Finished: // the host is about to end this link
		case st.StopToken == "":
			result, err = s.synchronize(ctx, current.View(), st)
		case st.StopToken != stopToken:
			stopToken, stoppedSince = st.StopToken, pollStart
		case time.Since(stoppedSince) > stoppedTimeMax:
			err = s.resumeLinks(ctx, st)
		}
		if err != nil {
			return err
		}
		problems := append(result.problems, expiryProblems...)
		h.Report(func(p *bridge.Progress) {
			p.Running, p.Fields = true, map[string]string{fieldProblems: strings.Join(problems[:min(len(problems), problemsMax)], "\n")}
		})
		if err := sleep(ctx, min(pollInterval+4*time.Since(pollStart), pollWaitMax)); err != nil {
			return err
		}
	}
}

// synchronize imports RabbitMQ's changes, and updates the records of the queues. v must have been read before
// the call. Otherwise the record of a queue that was created in RabbitMQ after the poll could be removed.
func (s *Service) synchronize(ctx context.Context, v *meta.View, st *state) (result importResult, _ error) {
	remote := s.rabbitMQ(st.Source)
	inv, err := remote.definitions(ctx)
	if err != nil {
		return result, err
	}
	remoteConsumers, err := remote.consumers(ctx)
	if err != nil {
		return result, err
	}
	if latest := st.reload(s.Metadata.View()); latest == nil || latest.Finished || latest.StopToken != st.StopToken {
		return result, nil
	}
	if result, err = s.importChanges(ctx, v, st, inv.defs); err != nil {
		return result, err
	}
	localConsumers, latestView := s.localConsumerCounts(ctx), s.Metadata.View()
	for _, risk := range inv.discardRisks(latestView, policy.FromView(latestView)) {
		if !risk.Default {
			result.problems = append(result.problems, fmt.Sprintf("Warren can discard messages that RabbitMQ would keep, because of %s", risk))
		}
	}
	local, err := localDefinitions(latestView)
	if err != nil {
		return result, err
	}
	var ops []meta.Op
	exists, routeGapsOf := map[objectKey]bool{}, compareRoutes(local, inv)
	shovels := inv.shovelsNeedingOriginalExchange()
	for _, d := range inv.defs {
		if d.section.name != "queues" {
			continue
		}
		key := d.objectKey()
		exists[key] = true
		old, recorded := recordOf(v, key)
		next := old
		next.Shovel = shovels[key]
		if next.RouteGaps = routeGapsOf(key); next.RouteGaps.Warren != "" {
			result.problems = append(result.problems, fmt.Sprintf("%s: %v", key, next.RouteGaps.obstacle(rounds.Inward)))
		}
		next = next.withUpdatedSide(len(remoteConsumers[key]), localConsumers[key])
		switch q := latestView.Queue(key.vhost, key.name); {
		case d.isStream() && key.isStream(latestView): // the stream may have replaced a linked queue since the last poll
			delete(exists, key)
		case recorded && next != old:
			ops = append(ops, swapOp(old.stored, next))
		case !recorded && q != nil && q.Durable && !q.AutoDelete && !q.IsStream() && d.isLinkable():
			next.Queue = key.name
			ops = append(ops, meta.ParameterSwap{Parameter: newParameter(key.vhost, queuePrefix+shortName(key.name), next)})
		}
	}
	for _, r := range recordsOf(v) {
		if !exists[r.objectKey()] {
			ops = append(ops, swapOp(r.stored, nil))
		}
	}
	return result, s.commit(ctx, ops)
}

// isLinkable reports whether the queue that d defines gets a link. RabbitMQ would delete an auto-delete
// queue, with its messages, when the link's connection is cut.
func (d definition) isLinkable() bool {
	return d.text("durable") == "true" && d.text("auto_delete") != "true" && !strings.HasPrefix(d.text("name"), "amq.") && !d.isStream()
}

func (d definition) isStream() bool {
	return d.text("type") == "stream" || d.child("arguments").text("x-queue-type") == "stream"
}

// withUpdatedSide returns r with Side and Returning updated for the queue's consumer count on each broker.
func (r queueRecord) withUpdatedSide(onRabbitMQ, onWarren int) queueRecord {
	switch {
	case r.Returning:
		r.Returning = onWarren > 0 || onRabbitMQ == 0
	case onWarren > 0 && onRabbitMQ == 0 && r.RouteGaps.Warren == "":
		r.Side = api.SideWarren
	case r.Side == "":
		r.Side = api.SideRabbitMQ
	}
	return r
}

// localConsumerCounts counts the applications' consumers in this cluster.
func (s *Service) localConsumerCounts(ctx context.Context) map[objectKey]int {
	counts := map[objectKey]int{}
	for vhost := range s.Metadata.View().VHosts() {
		for _, c := range s.Clients.Consumers(ctx, vhost.Name, "") {
			if !isMigrationObject(c.Tag) {
				counts[objectKey{c.VHost, c.Queue}]++
			}
		}
	}
	return counts
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
