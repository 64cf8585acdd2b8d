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
	// stopMax is how long the links stay stopped before the coordinator assumes that the node running "warren
	// migrate finish" has failed, and resumes them.
	stopMax = 3 * stopWait
	// problemsMax bounds the problems in a status.
	problemsMax = 10
)

// coordinate polls RabbitMQ's definitions and the consumers of both brokers, until it fails.
func (s *Service) coordinate(ctx context.Context, h bridge.Host, started *state) error {
	var stop string
	var stopSince, renewed time.Time
	var expiring []string
	for {
		began := time.Now()
		current, err := s.Metadata.Current(ctx)
		if err != nil {
			return err
		}
		if time.Since(renewed) >= renewInterval {
			if expiring, err = s.renew(ctx, current.View(), started); err != nil {
				expiring = []string{"queues may expire in RabbitMQ: " + err.Error()}
			}
			renewed, began = time.Now(), time.Now()
		}
		var polled importResult
		switch st := started.reload(current.View()); {
		case st == nil || st.Finished: // the host is about to end this link
		case st.Stop == "":
			polled, err = s.synchronize(ctx, current.View(), st)
		case st.Stop != stop:
			stop, stopSince = st.Stop, began
		case time.Since(stopSince) > stopMax:
			err = s.resume(ctx, st)
		}
		if err != nil {
			return err
		}
		problems := append(polled.problems, expiring...)
		h.Report(func(p *bridge.Progress) {
			p.Running, p.Fields = true, map[string]string{fieldProblems: strings.Join(problems[:min(len(problems), problemsMax)], "\n")}
		})
		if err := pause(ctx, min(pollInterval+4*time.Since(began), pollWaitMax)); err != nil {
			return err
		}
	}
}

// synchronize imports RabbitMQ's changes, and updates the records of the queues. v must have been read before
// the call. Otherwise the record of a queue that was created in RabbitMQ after the poll could be removed.
func (s *Service) synchronize(ctx context.Context, v *meta.View, st *state) (o importResult, _ error) {
	remote := s.rabbitMQ(st.Source)
	inv, err := remote.definitions(ctx)
	if err != nil {
		return o, err
	}
	remoteConsumers, err := remote.consumers(ctx)
	if err != nil {
		return o, err
	}
	if now := st.reload(s.Metadata.View()); now == nil || now.Finished || now.Stop != st.Stop {
		return o, nil
	}
	if o, err = s.importChanges(ctx, v, st, inv.all); err != nil {
		return o, err
	}
	localConsumers, now := s.consumers(ctx), s.Metadata.View()
	for _, risk := range inv.differences(now, policy.FromView(now)) {
		if !risk.Default {
			o.problems = append(o.problems, fmt.Sprintf("Warren can discard messages that RabbitMQ would keep, because of %s", risk))
		}
	}
	local, err := localDefinitions(now)
	if err != nil {
		return o, err
	}
	var ops []meta.Op
	exists, routes := map[objectKey]bool{}, compareRoutes(local, inv)
	shovels := inv.shovelsNeedingOriginalExchange()
	for _, d := range inv.all {
		if d.section.name != "queues" {
			continue
		}
		at := d.objectKey()
		exists[at] = true
		old, recorded := recordOf(v, at)
		next := old
		next.Shovel = shovels[at]
		if next.Lacks = routes(at); next.Lacks.Warren != "" {
			o.problems = append(o.problems, fmt.Sprintf("%s: %v", at, next.Lacks.obstacle(rounds.Inward)))
		}
		next = next.withUpdatedSide(len(remoteConsumers[at]), localConsumers[at])
		switch q := now.Queue(at.vhost, at.name); {
		case d.isStream() && at.isStream(now): // the stream may have replaced a linked queue since the last poll
			delete(exists, at)
		case recorded && next != old:
			ops = append(ops, swapOp(old.stored, next))
		case !recorded && q != nil && q.Durable && !q.AutoDelete && !q.IsStream() && d.isLinkable():
			next.Queue = at.name
			ops = append(ops, meta.ParameterSwap{Parameter: parameter(at.vhost, queuePrefix+shortName(at.name), next)})
		}
	}
	for _, r := range recordsOf(v) {
		if !exists[r.objectKey()] {
			ops = append(ops, swapOp(r.stored, nil))
		}
	}
	return o, s.commit(ctx, ops)
}

// isLinkable reports whether the queue that d defines gets a link. RabbitMQ would delete an auto-delete
// queue, with its messages, when the link's connection is cut.
func (d definition) isLinkable() bool {
	return d.text("durable") == "true" && d.text("auto_delete") != "true" && !strings.HasPrefix(d.text("name"), "amq.") && !d.isStream()
}

func (d definition) isStream() bool {
	return d.text("type") == "stream" || d.child("arguments").text("x-queue-type") == "stream"
}

// withUpdatedSide returns r with Side and Returning updated for the numbers of the queue's consumers on the
// two brokers.
func (r queueRecord) withUpdatedSide(onRabbitMQ, onWarren int) queueRecord {
	switch {
	case r.Returning:
		r.Returning = onWarren > 0 || onRabbitMQ == 0
	case onWarren > 0 && onRabbitMQ == 0 && r.Lacks.Warren == "":
		r.Side = api.SideWarren
	case r.Side == "":
		r.Side = api.SideRabbitMQ
	}
	return r
}

// consumers counts the applications' consumers in this cluster.
func (s *Service) consumers(ctx context.Context) map[objectKey]int {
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

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
