package meta

import (
	"fmt"
	"strconv"

	"warren/mq"
)

// A message keeps the expiry that it got when it arrived, as in RabbitMQ. If its queue's TTL changes, a setting records
// until when such expiries can lie. Once the TTL is removed or raised, any leader puts these messages into the trash.
// The operation that changes the TTL also writes the setting, so no View has the one without the other.

const (
	formerTTLPrefix = "former-ttl:"
	// formerTTLSlackMs covers the messages that other nodes route before they know of the change.
	formerTTLSlackMs = 1000
)

func formerTTLSetting(id mq.QueueID) string {
	return formerTTLPrefix + strconv.FormatUint(uint64(id), 10)
}

// formerTTLs holds the latest expiries that the earlier TTLs of a queue may have caused. Both are 0 if it has had none.
type formerTTLs struct {
	untilMs int64 // of those before the last removal or raise
	// allUntilMs also covers those that were lowered since. The lower TTL justifies their expiries only while it lasts.
	allUntilMs int64
}

// FormerTTLUntilMs returns the latest expiry that a TTL may have caused which the queue no longer has, or 0.
func (v *View) FormerTTLUntilMs(id mq.QueueID) int64 { return findFormerTTLs(v.settings, id).untilMs }

func findFormerTTLs(settings tree[*Setting], id mq.QueueID) (f formerTTLs) {
	if setting := findRecord(settings, []byte(formerTTLSetting(id))); setting != nil {
		_, _ = fmt.Sscan(setting.Value, &f.untilMs, &f.allUntilMs)
	}
	return f
}

// noteFormerTTL follows each change of a queue's effective arguments.
func (s *State) noteFormerTTL(old, next *Queue) {
	oldMs, hadTTL := old.EffectiveArgs().Int("x-message-ttl")
	nextMs, hasTTL := next.EffectiveArgs().Int("x-message-ttl")
	if !hadTTL || hasTTL && nextMs == oldMs {
		return
	}

	isCopied := s.site().Role != SitePrimary // a standby has the setting of its primary
	if isCopied || !next.IsKeptOnDeletion() || s.level() < levelGivenUp {
		return
	}

	f := findFormerTTLs(s.settings.tree, next.ID)
	f.allUntilMs = max(f.allUntilMs, mq.AddMs(s.nowMs+formerTTLSlackMs, oldMs))
	if !hasTTL || nextMs > oldMs {
		f.untilMs = f.allUntilMs
	}

	name := formerTTLSetting(next.ID)
	s.settings.put([]byte(name), &Setting{Name: name, Value: fmt.Sprint(f.untilMs, f.allUntilMs)})
}

func (s *State) forgetFormerTTL(q *Queue) {
	if q.IsKeptOnDeletion() && findFormerTTLs(s.settings.tree, q.ID) != (formerTTLs{}) {
		s.settings.delete([]byte(formerTTLSetting(q.ID)))
	}
}
