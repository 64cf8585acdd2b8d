package standby

import "warren/fsm/meta"

// Two clusters copy data and hand over only from meta.LevelOldest on. Greetings, promotions and the end of a pairing
// work at every level: a cluster that refused them would pass for lost, or would serve beside its promoted standby.

// checkLevel refuses the request of a standby that is too old for it.
func (q *request) checkLevel() error {
	if q.Op == opHello || q.Op == opSupersede || q.Op == opUnpair {
		return nil
	}
	return checkPeerLevel("standby", q.Level)
}

// checkLevel refuses a primary that is too old to be followed.
func (p *peerSite) checkLevel() error { return checkPeerLevel("primary", p.Level) }

func checkPeerLevel(role string, level int) error {
	if level >= meta.LevelOldest {
		return nil
	}
	return refuse("the %s has feature level %d, and its partner needs at least %d: on the %[1]s, %[4]s", role, level, meta.LevelOldest, meta.UpgradeAdvice)
}
