package diagnosis

import (
	"fmt"
	"strings"
	"testing"
)

// setZones gives each node the zone at its position in zones. A space is no zone.
func (s *State) setZones(zones string) {
	for i, zone := range zones {
		s.Members[i].Zone = strings.TrimSpace(string(zone))
	}
}

// useFiveReplicas places the queue groups on the first five nodes.
func (s *State) useFiveReplicas() {
	s.placeGroup(1, s.Groups[0].Replicas...)
	s.placeGroup(2, s.Groups[0].Replicas...)
}

func TestTolerance(t *testing.T) {
	const none, one = "0: The cluster has no redundancy to spare: the loss of one node can stop queues.", "1: The cluster tolerates the loss of 1 node."
	for _, c := range []struct {
		name   string
		nodes  int
		change func(*State)
		want   string
	}{
		{"one node", 1, func(*State) {}, none},
		{"two nodes", 2, func(*State) {}, none},
		{"three nodes", 3, func(*State) {}, one},
		{"three replicas on five nodes", 5, func(*State) {}, one},
		{"five replicas", 5, (*State).useFiveReplicas, "2: The cluster tolerates the loss of 2 nodes."},
		{"five replicas with a node down", 5, func(s *State) { s.useFiveReplicas(); s.stopNode(2, 1) }, one},
		{"five replicas, and three voters of the metadata", 5, func(s *State) { s.useFiveReplicas(); s.placeGroup(0, "id1", "id2", "id3") }, one},
		{"five desired replicas that do not vote yet", 5, func(s *State) {
			s.Groups[1].Replicas, s.Groups[2].Replicas = s.Groups[0].Replicas, s.Groups[0].Replicas
		}, one},
		{"the leader knows the voters best", 3, func(s *State) {
			s.Nodes[1].Stats.Groups[1].Leader, s.Nodes[1].Progress.Replicas[1].Voters = true, []string{"id1", "id2"}
		}, none},
		{"a damaged replica", 3, func(s *State) { s.Nodes[2].Stats.Groups[1].Damaged = true }, none},
		{"a replica that is rebuilt", 3, func(s *State) { s.Nodes[2].Stats.Groups[0].Rebuilding = true }, none},
		{"a replica that is not open", 3, func(s *State) { s.Nodes[2].Stats.Groups = s.Nodes[2].Stats.Groups[:2] }, none},
		{"a replica that lacks old entries", 3, func(s *State) { s.Nodes[2].Stats.Groups[1].LastIndex = 7999 }, none},
		{"a replica that lacks only recent entries", 3, func(s *State) { s.Nodes[2].Stats.Groups[1].LastIndex = 8000 }, one},
		{"a replica that replays its log", 3, func(s *State) { s.Nodes[2].Stats.Groups[1].AppliedIndex = 100 }, none},
		{"a node that does not respond", 3, func(s *State) { s.Nodes = s.Nodes[:2] }, "0: Not all nodes responded. Without them, the cluster tolerates the loss of 0 nodes."},
		{"no majority", 5, func(s *State) { s.stopNode(1, 9); s.stopNode(2, 9) }, "0: The cluster has lost more nodes than it tolerates."},
		{"three zones", 6, func(s *State) { s.setZones("abcabc") }, "1 1: The cluster tolerates the loss of 1 node or 1 whole zone."},
		{"five replicas in three zones", 5, func(s *State) { s.useFiveReplicas(); s.setZones("abcab") }, "2 1: The cluster tolerates the loss of 2 nodes or 1 whole zone."},
		{"five zones", 5, func(s *State) { s.useFiveReplicas(); s.setZones("abcde") }, "2 2: The cluster tolerates the loss of 2 nodes or 2 whole zones."},
		{"a node down in the smallest zone", 5, func(s *State) { s.useFiveReplicas(); s.setZones("abcab"); s.stopNode(3, 9) }, "1 0: The cluster tolerates the loss of 1 node, but not of a whole zone."},
		{"a majority in one zone", 6, func(s *State) { s.setZones("aabbcc") }, "1 0: The cluster tolerates the loss of 1 node, but not of a whole zone."},
		{"nodes without a zone fail alone", 3, func(s *State) { s.setZones("a  ") }, "1 1: The cluster tolerates the loss of 1 node or 1 whole zone."},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := healthyState(c.nodes)
			c.change(s)
			r := Diagnose(s)
			got := fmt.Sprint(r.Tolerance.Nodes)
			if zones := r.Tolerance.Zones; zones != nil {
				got += fmt.Sprint(" ", *zones)
			}
			if got += ": " + r.Tolerance.Text; got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			var text strings.Builder
			r.Print(&text, strings.Clone)
			if strings.Count(text.String(), r.Tolerance.Text+"\n") != 1 {
				t.Errorf("the printed report does not state the tolerance once:\n%s", &text)
			}
		})
	}
}
