package session

import (
	"context"

	"warren/broker/route"
	"warren/mq"
)

// RefuseBlockedQueues makes Publish fail, without any effect, where it would wait for a blocked queue. Publish still
// waits for a resource alarm, but does not call Waits. RefuseBlockedQueues must precede the first publish.
func (s *Session) RefuseBlockedQueues() { s.refusesBlocked = true }

// refuseIfBlocked waits until no alarm blocks a message for targets, and returns an error if one of its queues does.
func (s *Session) refuseIfBlocked(ctx context.Context, targets []route.Target) error {
	alarms := s.home.Alarms
	groups := make([]route.Target, len(targets))
	for i := range targets {
		groups[i].Group = targets[i].Group
	}
	if err := alarms.AwaitAlarms(ctx, groups, func(string) {}); err != nil {
		return err
	}

	for i := range targets {
		for _, id := range targets[i].Queues {
			if reason := alarms.Blocked.Reason(id); reason != "" {
				return mq.Errorf(mq.ResourceError, "the message was not published: %s", reason)
			}
		}
	}
	return nil
}
