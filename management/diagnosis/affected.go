package diagnosis

import (
	"slices"
)

// listedNamesMax is how many queues, nodes or zones one finding names.
const listedNamesMax = 5

// queueList counts queues, and keeps the names that sort first, so that they are stable between polls.
type queueList struct {
	count int
	first []Name // one more than are listed
}

func (l *queueList) add(q Name) {
	l.count++
	if at, _ := slices.BinarySearchFunc(l.first, q, compareNames); at <= listedNamesMax {
		l.first = slices.Insert(l.first[:min(len(l.first), listedNamesMax)], at, q)
	}
}

// addTo adds the values of textAffected, unless the list is empty.
func (l *queueList) addTo(v Values) Values {
	var names []string
	for _, q := range l.first {
		if q.VHost != "/" {
			q.Name += " (" + q.VHost + ")"
		}
		names = append(names, q.Name)
	}
	if l.count > 0 {
		v["affected"], v["affected_queues"] = l.count, listNames(names)
	}
	return v
}

// withQueuesOf adds to v the queues of some groups that the operator may see.
func (s *State) withQueuesOf(groups []uint64, v Values) Values {
	var l queueList
	for _, id := range groups {
		if id != 0 && s.QueuesOf != nil {
			for q := range s.QueuesOf(id) {
				l.add(q)
			}
		}
	}
	return l.addTo(v)
}

// nodesOf lists the nodes that vote in some groups.
func (s *State) nodesOf(groups []uint64) string {
	var names []string
	for _, m := range s.Members {
		votesIn := func(g groupState) bool {
			_, votes := g.voters[m.ID]
			return votes && slices.Contains(groups, g.ID)
		}
		if slices.ContainsFunc(s.groupStates(), votesIn) {
			names = append(names, m.Name)
		}
	}
	return listNames(names)
}
