package meta

import (
	"strconv"

	"warren/mq"
)

// A message keeps the expiry that it got when it arrived, as in RabbitMQ. If its queue's TTL is removed or raised, a
// setting records until when such expiries can lie, so that any leader puts these messages into the trash. The
// operation that changes the TTL also writes the setting, so no View has the one without the other.

const (
	formerTTLPrefix = "former-ttl:"
	// formerTTLSlackMs covers the messages that other nodes route before they know of the change.
	formerTTLSlackMs = 1000
)

func formerTTLSetting(id mq.QueueID) string {
	return formerTTLPrefix + strconv.FormatUint(uint64(id), 10)
}

// FormerTTLUntilMs returns the latest expiry that a TTL may have caused which the queue no longer has, or 0.
func (v *View) FormerTTLUntilMs(id mq.QueueID) int64 { return formerTTLUntilMs(v.settings, id) }

func formerTTLUntilMs(settings tree[*Setting], id mq.QueueID) int64 {
	setting := findRecord(settings, []byte(formerTTLSetting(id)))
	if setting == nil {
		return 0
	}

	untilMs, _ := strconv.ParseInt(setting.Value, 10, 64)
	return untilMs
}

// noteFormerTTL follows each change of a queue's effective arguments.
func (s *State) noteFormerTTL(old, next *Queue) {
	oldMs, hadTTL := old.EffectiveArgs().Int("x-message-ttl")
	nextMs, hasTTL := next.EffectiveArgs().Int("x-message-ttl")
	if !hadTTL || hasTTL && nextMs <= oldMs {
		return
	}

	isCopied := s.site().Role != SitePrimary // a standby has the setting of its primary
	if isCopied || !next.IsKeptOnDeletion() || s.level() < levelGivenUp {
		return
	}

	untilMs := max(formerTTLUntilMs(s.settings.tree, next.ID), mq.AddMs(s.nowMs+formerTTLSlackMs, oldMs))
	name := formerTTLSetting(next.ID)
	s.settings.put([]byte(name), &Setting{Name: name, Value: strconv.FormatInt(untilMs, 10)})
}

func (s *State) forgetFormerTTL(q *Queue) {
	if q.IsKeptOnDeletion() && formerTTLUntilMs(s.settings.tree, q.ID) != 0 {
		s.settings.delete([]byte(formerTTLSetting(q.ID)))
	}
}
