package diagnosis

import (
	"context"
	"slices"
	"strconv"

	"warren/management/api"
	"warren/management/role"
)

// visibleStalls returns the stalls that an operator sees in one vhost, or in all if vhost is empty. complete is
// false if a node has omitted some.
func visibleStalls(nodes []api.NodeInfo, v role.View, vhost string) (stalls []api.Stall, complete bool) {
	complete = true
	for _, n := range nodes {
		complete = complete && n.Progress.StallsOmitted == 0
		for _, x := range n.Progress.Stalls {
			isVisible := v.Visibility.Queue
			if x.Kind == api.StallDelayed {
				isVisible = v.Visibility.Exchange
			}
			if (vhost == "" || vhost == x.VHost) && v.Visibility.CanAccess(x.VHost) && isVisible(x.VHost, x.Name) {
				stalls = append(stalls, x)
			}
		}
	}
	return stalls, complete
}

// hiddenKey replaces a key that the operator may not read. Unlike a key, it has no quotes.
const hiddenKey = "***"

// hideKeys hides the keys of the queues that an operator may not read, because a key is part of a message.
func (d *Doctor) hideKeys(ctx context.Context, stalls []api.Stall, v role.View) {
	for i, x := range stalls {
		if x.Key == "" || v.Visibility.Administers(x.VHost) {
			continue
		}
		if q := v.Queue(x.VHost, x.Name); q == nil || ctx.Err() != nil || d.Messages.MayRead(ctx, *v.Visibility.User, q) != nil {
			stalls[i].Key = hiddenKey
		}
	}
}

// stallFindings returns one finding for each kind of stall of an object. Several nodes can report the same stall.
func (s *State) stallFindings() (findings []Finding) {
	type key struct {
		kind api.StallKind
		Name
	}
	longest := map[key]api.Stall{}
	for _, x := range s.Stalls {
		if x.Kind == api.StallMQTT {
			x.Name = "" // the queues of sessions are hidden, so a vhost gets one finding
		}
		if k := (key{x.Kind, Name{x.VHost, x.Name}}); x.ForMs >= longest[k].ForMs {
			longest[k] = x
		}
	}
	for k, x := range longest {
		v := Values{"n": x.Messages, "stalled_ms": x.ForMs}
		add := func(kind Kind, template, advice, command string) {
			f := queueFinding(k.Name, kind, Warning, template, v)
			f.holder = x.Holder
			if kind == StuckConsumers || kind == UnevenConsumers || kind == KeyBlocked {
				f.Level = s.levelOfWait(k.Name, kind, x.ForMs)
			}
			findings = append(findings, f.withAdvice(advice, command))
		}
		listWaiting := ctlCommand("list_waiting_messages", "-p", x.VHost)
		switch x.Kind { // a newer node may report other kinds
		case api.StallHeld:
			v["consumers"] = x.Consumers
			add(StuckConsumers, textHeld, adviceHeld, ctlCommand("list_consumers", "-p", x.VHost))
		case api.StallTimedOut:
			v["consumers"] = x.Consumers
			add(StuckConsumers, textTimedOut, adviceTimedOut, ctlCommand("list_consumers", "-p", x.VHost, "queue_name", "consumer_tag", "activity_status"))
		case api.StallDue:
			add(HandoverStalled, textDueWait, adviceHandoverStalled, listWaiting)
		case api.StallImbalance:
			v["consumers"] = x.Consumers
			add(UnevenConsumers, textImbalance, adviceImbalance, ctlCommand("list_consumers", "-p", x.VHost))
		case api.StallDeadLetters:
			add(HandoverStalled, textDeadLettersWait, adviceHandoverStalled, listWaiting)
		case api.StallMoved:
			add(HandoverStalled, textMovedWait, adviceHandoverStalled, listWaiting)
		case api.StallCommitted:
			add(HandoverStalled, textCommittedWait, adviceHandoverStalled, listWaiting)
		case api.StallMQTT:
			f := Finding{Kind: HandoverStalled, Level: Warning, VHost: x.VHost, ObjectType: "vhost", Object: x.VHost, Phrase: newPhrase(textMQTTWait, v)}
			findings = append(findings, f.withAdvice(adviceHandoverStalled, listWaiting))
		case api.StallKeyHeld:
			v["key"] = x.Key
			add(KeyBlocked, textKeyHeld, adviceKeyBlocked, showHeadCommand(&x))
		case api.StallLookAhead:
			v["key"] = x.Key
			add(KeyBlocked, textLookAheadFull, adviceKeyBlocked, showHeadCommand(&x))
		case api.StallRelocation:
			add(RelocationStalled, textRelocationStalled, adviceChangeStalled, ctlCommand("status"))
		case api.StallDelayed:
			f := exchangeFinding(k.Name, HandoverStalled, Warning, textDelayedWait, v)
			findings = append(findings, f.withAdvice(adviceHandoverStalled, listWaiting))
		}
	}
	return findings
}

// awaitsScheduledTasks reports whether a queue's backlog consists of tasks that its consumers keep until they are due.
func (s *State) awaitsScheduledTasks(q *Queue) bool {
	isScheduled := func(x api.Stall) bool { return x.Kind == api.StallAwaitingETA && q.Name == Name{x.VHost, x.Name} }
	return q.Ready < backlogMin && slices.ContainsFunc(s.Stalls, isScheduled)
}

// showHeadCommand returns the command that shows the oldest message of a blocked key.
func showHeadCommand(x *api.Stall) string {
	q := Name{x.VHost, x.Name}
	return q.command("list_messages", "--from", strconv.FormatUint(x.Position, 10), "--count", "1")
}
