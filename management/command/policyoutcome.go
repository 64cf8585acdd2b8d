package command

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/management/command/output"
	"warren/mq/queuearg"
)

const (
	// queuesNamedMax is how many queues a sentence about a policy names.
	queuesNamedMax = 3
	// outcomeTimeout keeps a node that does not respond from delaying the change itself.
	outcomeTimeout = 500 * time.Millisecond
)

// describeOutcome returns what setting or clearing a policy does beyond its request, or "". It must precede the change,
// because it counts the messages that the new limits are about to remove.
func (t explainTask) describeOutcome(ctx context.Context, op meta.Op) string {
	v := t.view.Unfiltered()
	next, result := v.With(op)
	if result.Error() != nil {
		return ""
	}

	var sentences []string
	if _, isSet := op.(meta.PolicySet); isSet {
		sentences = slices.Concat(describeLostSettings(v, next, t.VHost), describeShorterKeeping(v, next, t.VHost))
	}
	if removals := t.forecastRemovals(ctx, v, next).describe(); removals != "" {
		sentences = append(sentences, "messages that this change has removed: "+removals)
	}
	return strings.Join(sentences, "\nWarning: ")
}

// forecastRemovals asks only the leaders of the queues that have tighter limits in next.
func (t explainTask) forecastRemovals(ctx context.Context, v, next *meta.View) PolicyRemovals {
	var tightened []*meta.Queue
	for q := range next.EachQueue(t.VHost) {
		if meta.HasTighterLimits(v.Queue(q.VHost, q.Name).EffectiveArgs(), q.EffectiveArgs()) {
			tightened = append(tightened, q)
		}
	}
	if len(tightened) == 0 {
		return PolicyRemovals{}
	}

	ctx, cancel := context.WithTimeout(ctx, outcomeTimeout)
	defer cancel()
	forecasts := t.explainer.Forecast(ctx, v, tightened)
	changes := make([]PolicyChange, len(tightened))
	for i, q := range tightened {
		changes[i].Removals = removalsOf(next, q, forecasts)
	}
	sum := SumRemovals(changes)
	return PolicyRemovals{Deleted: sum.Deleted, DeadLettered: sum.DeadLettered, Estimated: sum.Estimated, UnknownQueues: sum.UnknownQueues}
}

// describeLostSettings returns one sentence for each set of policy keys that some queues have in v, but not in next.
func describeLostSettings(v, next *meta.View, vhost string) (sentences []string) {
	queuesByKeys := map[string][]string{}
	for q := range next.EachQueue(vhost) {
		if keys := lostKeys(v.Queue(vhost, q.Name), q); len(keys) > 0 {
			listed := strings.Join(keys, ", ")
			queuesByKeys[listed] = append(queuesByKeys[listed], q.Name)
		}
	}

	for keys, queues := range queuesByKeys {
		sentences = append(sentences, fmt.Sprintf("no policy sets %s any more for %s.", keys, nameQueues(queues)))
	}
	slices.Sort(sentences)
	return sentences
}

// describeShorterKeeping returns a sentence about the queues that keep acknowledged messages for less time in next.
func describeShorterKeeping(v, next *meta.View, vhost string) (sentences []string) {
	var queues []string
	for q := range next.EachQueue(vhost) {
		if keepMs := arguments.KeepAcksMs(q); keepMs > 0 && keepMs < arguments.KeepAcksMs(v.Queue(vhost, q.Name)) {
			queues = append(queues, q.Name)
		}
	}

	if len(queues) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("keep-acknowledged is now shorter for %s, which erases the older kept messages.", nameQueues(queues))}
}

// lostKeys returns the keys that have an effect on old, and that no policy of next has.
func lostKeys(old, next *meta.Queue) (keys []string) {
	if slices.Equal(old.Policies(), next.Policies()) {
		return nil
	}

	remaining := next.PolicyValues()
	for _, f := range old.PolicyValues() {
		_, remains := remaining.Get(f.Key)
		hasEffect := f.Key != exchangePolicyKey && queuearg.PolicyKey(f.Key).Support != queuearg.Ignored
		if hasEffect && !remains {
			keys = append(keys, f.Key)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

func nameQueues(names []string) string {
	named := output.Printable("'" + strings.Join(names[:min(len(names), queuesNamedMax)], "', '") + "'")
	switch {
	case len(names) == 1:
		return "the queue " + named
	case len(names) <= queuesNamedMax:
		return "the queues " + named
	}
	return fmt.Sprintf("the queues %s and %d more", named, len(names)-queuesNamedMax)
}
