package standby

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"warren/fsm/meta"
)

// transientLoss describes the messages that a handover would delete. It returns "" if there are none. An exclusive
// queue does not count, because it ends with its connection in any case.
func (s *Service) transientLoss(ctx context.Context, v *meta.View) string {
	var queues []*meta.Queue
	for q := range v.AllQueues() {
		awaitsConsumers := q.Role == meta.ClientQueue || q.Role == meta.RoleDelayed
		if q.Owner != 0 && !q.Exclusive && awaitsConsumers {
			queues = append(queues, q)
		}
	}
	stats := s.Survey(ctx, queues)
	messagesOf := func(q *meta.Queue) uint64 { return stats[q.ID].Ready + stats[q.ID].Unacked + stats[q.ID].Scheduled }
	slices.SortStableFunc(queues, func(a, b *meta.Queue) int { return cmp.Compare(messagesOf(b), messagesOf(a)) })
	var losses []string
	for _, q := range queues {
		_, counted := stats[q.ID]
		if messagesOf(q) > 0 {
			losses = append(losses, fmt.Sprintf("%q in vhost %q has %d", q.Name, q.VHost, messagesOf(q)))
		} else if !counted && s.Meta.View().QueueByID(q.ID) != nil {
			losses = append(losses, fmt.Sprintf("%q in vhost %q cannot be counted now", q.Name, q.VHost))
		}
	}
	if len(losses) == 0 {
		return ""
	}
	if more := len(losses) - largestShown; more > 0 {
		losses = append(losses[:largestShown], fmt.Sprintf("and %d more queues", more))
	}
	return fmt.Sprintf("would delete the messages of transient queues (%s): consume or move them, or add --discard", strings.Join(losses, ", "))
}

// obstacleOf returns why a standby could not serve this cluster's clients, or "".
func (s *Service) obstacleOf(ctx context.Context, v *meta.View, standby *peerSite) string {
	if len(standby.Members) == 0 {
		return "" // it has not answered
	}
	hasMQTTState := len(slices.Collect(v.CompactedQueues())) > 0
	return findObstacle(s.describeMembers(ctx, v, MemberQuery{InUse: true}), hasMQTTState, standby)
}

func findObstacle(own []Member, hasMQTTState bool, standby *peerSite) string {
	if standby.Leaderless > 0 {
		return fmt.Sprintf("%d of its Raft groups have no leader", standby.Leaderless)
	}
	var listeners, refusals []string
	for _, m := range standby.Members {
		switch {
		case m.Alarm:
			return fmt.Sprintf("its node %s has a memory or disk alarm", m.Name)
		case m.Down:
			refusals = append(refusals, m.Name+" is down")
		case m.Refusal != "":
			refusals = append(refusals, m.Name+": "+m.Refusal)
		default:
			listeners = append(listeners, m.Listeners...)
		}
	}
	if len(refusals) == len(standby.Members) {
		return plainText("none of its nodes would accept clients: " + strings.Join(refusals, ", "))
	}
	isMQTT := func(protocol string) bool { return strings.Contains(protocol, "mqtt") }
	for _, m := range own {
		for _, protocol := range m.InUse {
			if !slices.Contains(listeners, protocol) {
				return fmt.Sprintf("it has no listener for %s, which clients use here", protocol)
			}
		}
		// Devices may be offline most of the time.
		if hasMQTTState && slices.ContainsFunc(m.Listeners, isMQTT) && !slices.ContainsFunc(listeners, isMQTT) {
			return "it has no listener for mqtt, which clients have used here"
		}
	}
	return ""
}
