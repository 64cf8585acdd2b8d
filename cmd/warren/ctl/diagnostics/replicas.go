package diagnostics

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
	"warren/management/command/output"
)

// replicaCommands returns the commands for Raft groups.
func replicaCommands() []command.Command {
	columns := []command.Term{
		{Name: "Node Name", Help: "Node that holds the replica"},
		{Name: "Raft State", Help: "leader, follower or down"},
		{Name: "Membership", Help: "voter or non_voter"},
		{Name: "Last Applied", Help: "Index of the last log entry applied"},
		{Name: "Commit Index", Help: "Index of the last log entry committed"},
		{Name: "Term", Help: "Current Raft term"},
	}
	return []command.Command{
		{
			Name: "quorum_status", Group: command.GroupDiagnostics, Args: "<queue>",
			Help:     "Show the replicas of a queue's Raft group",
			Details:  "The log indexes and the Raft term are shown only for the node that ctl connects to.",
			Examples: []string{"quorum_status orders"},
			NumArgs:  oneArgument(),
			Columns:  columns,
			Local:    quorumStatus,
		},
		{
			Name: "metadata_store_status", Group: command.GroupDiagnostics,
			Help:    "Show the replicas of the metadata Raft group",
			Details: "The log indexes and the Raft term are shown only for the node that ctl connects to.",
			Columns: columns,
			Local:   withStatus(func(l *command.Line, s *command.NodeStatus) error { return showGroup(l, s, "0") }),
		},
		{
			Name: "check_for_quorum_queues_without_an_elected_leader", Group: command.GroupChecks, Args: "<pattern>",
			Help:     "Check that all matching replicated queues have a leader",
			Details:  "<pattern> is a regular expression, in Go's syntax, for queue names.",
			Examples: []string{"check_for_quorum_queues_without_an_elected_leader --across-all-vhosts '.*'"},
			NumArgs:  oneArgument(),
			Options:  []command.Option{{Name: "across-all-vhosts", Default: false, Help: "Check the queues of all vhosts"}},
			Local:    checkLeaders,
		},
	}
}

func quorumStatus(ctx context.Context, l *command.Line) error {
	queues, err := l.List(ctx, "list_queues", l.Options["vhost"], "name", "group")
	if err != nil {
		return err
	}
	i := slices.IndexFunc(queues, func(q api.Row) bool { return q["name"] == l.Args[0] })
	if i < 0 {
		return client.Fail(api.ExitData, "Queue '%s' does not exist in vhost '%s'", l.Args[0], l.Options["vhost"])
	}
	group := output.Cell(queues[i]["group"])
	if group == "" {
		return client.Fail(api.ExitUnavailable, "Queue '%s' is in the memory of one node, and has no replicas", l.Args[0])
	}
	s, err := l.FetchNodeStatus(ctx)
	if err != nil {
		return err
	}
	return showGroup(l, s, group)
}

func findGroup(s *command.NodeStatus, id string) *api.Group {
	if i := slices.IndexFunc(s.Groups, func(g api.Group) bool { return strconv.FormatUint(g.ID, 10) == id }); i >= 0 {
		return &s.Groups[i]
	}
	return nil
}

// showGroup lists the replicas of a group. The node reports indexes only for its own replica.
func showGroup(l *command.Line, s *command.NodeStatus, id string) error {
	g := findGroup(s, id)
	if g == nil {
		return client.Fail(api.ExitUnavailable, "%s has no information about Raft group %s yet: try again", s.Node, id)
	}
	var rows []api.Row
	for _, m := range s.Members {
		if !slices.Contains(g.Replicas, m.ID) {
			continue
		}
		row := api.Row{"Node Name": m.Name, "Raft State": "follower", "Membership": "voter"}
		if !m.Alive {
			row["Raft State"] = "down"
		} else if m.ID == g.Leader {
			row["Raft State"] = "leader"
		}
		if g.Voters != nil && !slices.Contains(g.Voters, m.ID) {
			row["Membership"] = "non_voter"
		}
		if m.ID == s.NodeID {
			row["Last Applied"], row["Commit Index"], row["Term"] = g.AppliedIndex, g.CommitIndex, g.Term
		}
		rows = append(rows, row)
	}
	l.ShowRows(rows)
	return nil
}

func checkLeaders(ctx context.Context, l *command.Line) error {
	pattern, err := regexp.Compile(l.Args[0])
	if err != nil {
		return client.Fail(api.ExitUsage, "invalid regular expression '%s': %v", l.Args[0], err)
	}
	vhosts := []string{l.Options["vhost"]}
	if l.Switch("across-all-vhosts") {
		if vhosts, err = l.VHosts(ctx); err != nil {
			return err
		}
	}
	s, err := l.FetchNodeStatus(ctx)
	if err != nil {
		return err
	}
	var leaderless []string
	for _, vhost := range vhosts {
		queues, err := l.List(ctx, "list_queues", vhost, "name", "group")
		if err != nil {
			return err
		}
		for _, q := range queues {
			name, _ := q["name"].(string)
			if g := findGroup(s, output.Cell(q["group"])); g != nil && !hasLiveLeader(s, g) && pattern.MatchString(name) {
				leaderless = append(leaderless, fmt.Sprintf("queue '%s' in vhost '%s'", name, vhost))
			}
		}
	}
	if len(leaderless) > 0 {
		return client.Fail(api.ExitUnavailable, "These queues have no elected leader:\n%s", strings.Join(leaderless, "\n"))
	}
	l.Print.Summaryf("Node %s reported all quorum queues as having an elected leader", s.Node)
	return nil
}

// hasLiveLeader reports whether the group's last known leader is up.
func hasLiveLeader(s *command.NodeStatus, g *api.Group) bool {
	return slices.ContainsFunc(s.Members, func(m api.Member) bool { return m.ID == g.Leader && m.Alive })
}
