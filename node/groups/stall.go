package groups

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"warren/mq"
)

// stallAfter is how long one group may hold up the moves of all others before operators hear of it.
const stallAfter = time.Minute

// stall is the change of a group's voters that other moves wait for.
type stall struct {
	what        string
	since, last time.Time // when it was noted
}

// note hears that a group has other voters than it should. It answers an error once that has been
// so, without any progress, for stallAfter.
func (s *stall) note(group mq.GroupID, voters, replicas []string, now time.Time) error {
	what := fmt.Sprintf("group %d has the voters %s, and should have %s", group, strings.Join(voters, ", "), strings.Join(replicas, ", "))
	if what != s.what || now.Sub(s.last) >= stallAfter {
		s.what, s.since = what, now
	}
	s.last = now
	if waited := now.Sub(s.since); waited >= stallAfter {
		return fmt.Errorf("moves of replicas have waited for %s: %s; unless much is to be copied, look at the logs and disks of these nodes",
			waited.Round(time.Second), what)
	}
	return nil
}

// names are those of some nodes, in order. One that is no member any more has its id only.
func (k *Keeper) names(ids []string) []string {
	names, v := slices.Clone(ids), k.broker.View()
	for i, id := range ids {
		if n := v.NodeByID(mq.NodeID(id)); n != nil {
			names[i] = n.Name
		}
	}
	slices.Sort(names)
	return names
}
