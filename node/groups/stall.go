package groups

import (
	"fmt"
	"strings"
	"time"

	"warren/mq"
)

// stallAfter is how long one group may hold up the moves of all others before operators hear of it.
const stallAfter = time.Minute

// stall is the change of a group's voters that other moves wait for.
type stall struct {
	desc        string
	since, last time.Time // when it was noted
}

// observe hears that a group has other voters than it should. It answers an error once that has been
// so, without any progress, for stallAfter.
func (s *stall) observe(group mq.GroupID, voters, replicas []string, now time.Time) error {
	what := fmt.Sprintf("group %d has the voters %s, but should have %s", group, strings.Join(voters, ", "), strings.Join(replicas, ", "))
	if what != s.desc || now.Sub(s.last) >= stallAfter {
		s.desc, s.since = what, now
	}
	s.last = now
	if waited := now.Sub(s.since); waited >= stallAfter {
		return fmt.Errorf("replica moves have been pending for %s: %s; unless a large amount of data is being copied, check the logs and disks of these nodes",
			waited.Round(time.Second), what)
	}
	return nil
}
