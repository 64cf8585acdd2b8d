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

// stall tracks the pending voter change that blocks other moves.
type stall struct {
	desc        string
	since, last time.Time // first and latest observation
}

// observe records that a group's voters differ from its desired replicas. It returns an error once they have
// differed for stallAfter without progress.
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
