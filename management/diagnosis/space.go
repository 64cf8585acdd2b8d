package diagnosis

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/role"
)

// namedMax is how many queues, and how many vhosts, a sentence names.
const namedMax = 3

// Storage reports what takes the cluster's space, and what is blocked for lack of it. See report.Reporter.
type Storage interface {
	Space(ctx context.Context, vhosts []string) []api.NodeSpace
	Blocking() api.Blocking
	BlockCause(q *meta.Queue) api.BlockCause
}

// AskForSpace starts a query for the largest queues and vhosts that an operator sees in one vhost, or in all if vhost is
// empty. await returns them, or nil if they are unknown. The Doctor may be nil.
func (d *Doctor) AskForSpace(ctx context.Context, v role.View, vhost string) (await func() *api.Space) {
	addStorage := d.askStorage(ctx, v, vhost)
	return func() *api.Space {
		s := &State{Monitor: v.Visibility.Monitors()}
		addStorage(s)
		return s.space()
	}
}

// askStorage queries the nodes in the background, so that a silent node delays a request only once. addTo waits for them.
func (d *Doctor) askStorage(ctx context.Context, v role.View, vhost string) (addTo func(*State)) {
	if d == nil || d.Storage == nil {
		return func(*State) {}
	}

	scope := spaceScope(v, vhost) // a View is not safe for concurrent use
	reports := make(chan []api.NodeSpace, 1)
	go func() { reports <- d.Storage.Space(ctx, scope) }()

	return func(s *State) {
		s.addSpace(v, <-reports)
		s.addBlocking(v, vhost, d.Storage.Blocking())
	}
}

// spaceScope returns the vhosts for Storage.Space.
func spaceScope(v role.View, vhost string) []string {
	vhosts, isAll := []string{}, true
	for h := range v.Unfiltered().VHosts() {
		if isInScope(v, vhost, h.Name) {
			vhosts = append(vhosts, h.Name)
		} else {
			isAll = false
		}
	}

	if isAll && len(vhosts) > 0 {
		return nil
	}
	return vhosts
}

func isInScope(v role.View, selected, vhost string) bool {
	return (selected == "" || selected == vhost) && v.Visibility.CanAccess(vhost)
}

// seesTotals reports whether an operator may know the size of a vhost, which includes all its queues.
func seesTotals(v role.View, vhost string) bool {
	return v.Visibility.CanAccess(vhost) && !v.Visibility.Restricted(vhost)
}

func seesQueue(v role.View, q api.QueueSpace) bool {
	switch q.Kind {
	case api.SpaceQueue, api.SpaceTransient, api.SpaceStream:
		return v.Visibility.CanAccess(q.VHost) && v.Visibility.Queue(q.VHost, q.Name)
	case api.SpaceDelayed:
		return v.Visibility.CanAccess(q.VHost) && v.Visibility.Exchange(q.VHost, q.Name)
	}
	return seesTotals(v, q.VHost)
}

// addSpace takes the reports of the nodes, and removes from them what the operator may not see.
func (s *State) addSpace(v role.View, nodes []api.NodeSpace) {
	isHidden := func(vhost string, _ int64) bool { return !seesTotals(v, vhost) }
	for i := range nodes {
		n := &nodes[i]
		n.Queues = slices.DeleteFunc(n.Queues, func(q api.QueueSpace) bool { return !seesQueue(v, q) })
		maps.DeleteFunc(n.HeldBytes, isHidden)
		maps.DeleteFunc(n.LedBytes, isHidden)
	}
	s.Space = nodes
}

// space returns the summary for a Report, or nil.
func (s *State) space() *api.Space {
	if s.Space == nil {
		return nil
	}

	space := api.MergeSpace(s.Space)
	if !s.Monitor {
		space.Disks = nil
	}
	for i, h := range space.VHosts {
		if at := slices.IndexFunc(s.Quotas, func(q Quota) bool { return q.VHost == h.Name }); at >= 0 {
			space.VHosts[i].MaxBytes = new(s.Quotas[at].MaxBytes)
		}
	}
	return &space
}

func (s *State) spaceOf(nodeID string) *api.NodeSpace {
	if i := slices.IndexFunc(s.Space, func(n api.NodeSpace) bool { return n.NodeID == nodeID }); i >= 0 {
		return &s.Space[i]
	}
	return nil
}

// namingLargest adds a node's largest queues and vhosts to the advice of a finding about it. An operator who may not see
// nodes gets none: those that it sees need not be the cause.
func (s *State) namingLargest(f Finding, nodeID string) Finding {
	n := s.spaceOf(nodeID)
	if n == nil || len(n.Queues) == 0 || !s.Monitor {
		return f
	}

	f.Values["largest_queues"], f.Values["largest_vhosts"] = listQueues(n.Queues), listVHosts(n.HeldBytes)
	return f.withAdvice(f.AdviceTemplate, f.Command)
}

// DescribeLargest names the largest queues and vhosts of a node in one line. It returns "" if the node has no messages.
func DescribeLargest(n api.NodeSpace) string {
	if len(n.Queues) == 0 {
		return ""
	}
	return "largest queues: " + listQueues(n.Queues) + "; largest vhosts: " + listVHosts(n.HeldBytes)
}

func listQueues(queues []api.QueueSpace) string {
	var items []string
	for _, q := range queues[:min(len(queues), namedMax)] {
		kind := ""
		if q.Kind != api.SpaceQueue {
			kind = string(q.Kind) + ", "
		}
		items = append(items, fmt.Sprintf("%s (%svhost %s, %s)", q.Name, kind, q.VHost, formatSize(float64(q.Bytes))))
	}
	return strings.Join(items, ", ")
}

func listVHosts(bytes map[string]int64) string {
	var items []string
	vhosts := api.LargestVHosts(bytes)
	for _, h := range vhosts[:min(len(vhosts), namedMax)] {
		items = append(items, fmt.Sprintf("%s (%s)", h.Name, formatSize(float64(h.Bytes))))
	}
	return strings.Join(items, ", ")
}

// PrintSpace writes a Space for a terminal, or nothing if no queue has messages. space may be nil.
func PrintSpace(out io.Writer, space *api.Space, printable func(string) string) {
	if space == nil || len(space.Queues) == 0 {
		return
	}

	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nLARGEST QUEUES\tVHOST\tKIND\tSIZE")
	for _, q := range space.Queues {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", printable(q.Name), printable(q.VHost), printable(string(q.Kind)), formatSize(float64(q.Bytes)))
	}

	if len(space.VHosts) > 0 {
		fmt.Fprintln(w, "\nLARGEST VHOSTS\tSIZE")
	}
	for _, h := range space.VHosts {
		quota := ""
		if h.MaxBytes != nil {
			quota = " of " + formatSize(float64(*h.MaxBytes))
		}
		fmt.Fprintf(w, "%s\t%s%s\n", printable(h.Name), formatSize(float64(h.Bytes)), quota)
	}
	_ = w.Flush() // like the other output of a Report

	if len(space.Disks) > 0 {
		fmt.Fprintf(out, "\n%s\n", printable(outlookPhrase(space.Disks[0]).Text))
	}
}

// outlookPhrase says how long the space of a node lasts. The web UI has the same choice.
func outlookPhrase(d api.DiskOutlook) Phrase {
	v := Values{"node": d.Node, "headroom_bytes": uint64(d.RoomBytes())}
	switch {
	case d.HeadroomBytes == 0:
		return newPhrase(textSpaceEnded, v)
	case d.SecondsLeft == nil:
		return newPhrase(textSpaceSteady, v)
	}

	v["growth_bytes"], v["left_ms"] = uint64(d.Growth), (time.Duration(*d.SecondsLeft) * time.Second).Milliseconds()
	return newPhrase(textSpaceLasts, v)
}
