package groups

import (
	"fmt"
	"strings"
	"time"

	"warren/mq"
)

// stallAfter is how long one group's pending voter change may block the replica moves of all other groups
// before observe reports an error.
const stallAfter = time.Minute

// stallTracker tracks the pending voter change that blocks other moves.
type stallTracker struct {
	description         string
	firstSeen, lastSeen time.Time
}

// observe records that a group's voters differ from its desired replicas. It returns an error once they have
// differed for stallAfter without progress.
func (s *stallTracker) observe(group mq.GroupID, voters, replicas []string, now time.Time) error {
	description := fmt.Sprintf("group %d has the voters %s, but should have %s", group, strings.Join(voters, ", "), strings.Join(replicas, ", "))
	if description != s.description || now.Sub(s.lastSeen) >= stallAfter {
		s.description, s.firstSeen = description, now
	}
	s.lastSeen = now
	if waited := now.Sub(s.firstSeen); waited >= stallAfter {
		return fmt.Errorf("replica moves have been pending for %s: %s; unless a large amount of data is being copied, check the logs and disks of these nodes",
			waited.Round(time.Second), description)
	}
	return nil
}
