package command

import (
	"context"
	"slices"
	"strings"
	"sync"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/column"
	"warren/mq"
)

// queueList builds the rows of list_queues.
type queueList struct {
	queueTask
	nodeNames map[string]string // by ID
	alive     map[string]bool   // by ID; only for the column online
	queues    []*meta.Queue
	statuses  []api.Queue // nil unless the leaders are asked
	shares    map[mq.QueueID]api.StreamShares
	timedOut  sync.Map // see api.Ranges.TimedOut
}

// listQueues lists the queues of a vhost.
func (t queueTask) listQueues(ctx context.Context) (r api.Reply, err error) {
	l, err := t.newQueueList(ctx)
	if err != nil {
		return r, err
	}
	var down, paused, blocked, changing uint64
	for first := 0; first < len(l.queues); first += batchRows {
		for _, row := range t.selectQueues(l.buildBatch(ctx, first)) {
			if row["state"] == "down" {
				down++
			}
			if row["paused"] == true {
				paused++
			}
			if row["blocked"] != "" {
				blocked++
			}
			if row["changing"] == true {
				changing++
			}
			t.addRow(&r, row)
		}
	}
	switch {
	case down > 0 && !slices.Contains(t.Args, "state") && t.Options["offline"] == "":
		r.Warning = "the counts of " + formatCount(down, "unavailable queue") + " are unknown. To list only those queues, add --offline."
	case blocked > 0 && !slices.Contains(t.Args, "blocked"):
		r.Warning = "publishes to " + formatCount(blocked, "queue") + " wait for space. To see which, add the column 'blocked'."
	case paused > 0 && !slices.Contains(t.Args, "paused"):
		r.Warning = "the list has " + formatCount(paused, "paused queue") + ". To see which, add the column 'paused'."
	case changing > 0 && !slices.Contains(t.Args, "changing") && !slices.Contains(t.Args, "old_declaration_used"):
		r.Warning = "the list has " + formatCount(changing, "queue") + " with an unfinished change. To see which, add the columns 'changing' and 'old_declaration_used'."
	}
	return r, ctx.Err()
}

// newQueueList queries the leaders only if the selected columns or options need counts.
func (t queueTask) newQueueList(ctx context.Context) (*queueList, error) {
	if err := requireVHost(t.task); err != nil {
		return nil, err
	}
	l := &queueList{queueTask: t, nodeNames: map[string]string{}, alive: map[string]bool{}, queues: slices.Collect(t.view.EachQueue(t.VHost))}
	for _, n := range t.view.Nodes() {
		l.nodeNames[string(n.ID)] = n.Name
	}
	if slices.Contains(t.Args, "online") {
		st, err := t.status.Status(ctx, 0)
		if err != nil {
			return nil, err
		}
		for _, m := range st.Members {
			l.alive[m.ID] = m.Alive
		}
	}
	if len(t.Args) == 0 || len(t.Options) > 0 || slices.ContainsFunc(t.Args, isLeaderColumn) {
		l.statuses = t.queues.QueueStatuses(ctx, l.queues)
		l.shares = api.SharesOfStreams(ctx, t.streams, l.queues)
	}
	return l, nil
}

// buildBatch returns up to batchRows rows, from an index on.
func (l *queueList) buildBatch(ctx context.Context, first int) (rows []api.Row) {
	queues := l.queues[first:min(first+batchRows, len(l.queues))]
	for i, q := range queues {
		row := column.Queues.Row(q)
		row["blocked"] = string(l.doctor.BlockCause(q))
		row["members"], row["online"] = replicaNodes(l.view.Unfiltered(), q, l.nodeNames, l.alive)
		rows = append(rows, row)
		if l.statuses != nil {
			if !addCounts(row, l.statuses[first+i], l.nodeNames) {
				continue
			}
			if q.Owner == 0 {
				row["messages_persistent"] = row["messages"]
			}
		}
		l.fillMissingColumns(row, queueNumericColumns())
	}
	if l.statuses != nil {
		l.addSizeColumns(ctx, queues, rows)
		l.replaceStreamCounts(queues, rows)
	}
	return rows
}

// replaceStreamCounts replaces the counts in each stream's row with the counts that the stream's leader reports.
func (l *queueList) replaceStreamCounts(queues []*meta.Queue, rows []api.Row) {
	for i, q := range queues {
		if rows[i]["state"] == "down" {
			continue
		}
		for column, n := range l.shares[q.ID].Counts() {
			rows[i][column] = n
		}
	}
}

// isLeaderColumn reports whether the value of a column depends on the queue's leader.
func isLeaderColumn(column string) bool {
	return strings.HasPrefix(column, "message") || slices.Contains(stateColumns(), column) ||
		slices.Contains([]string{"consumers", "state", "leader", "pid"}, column)
}

// selectQueues keeps the rows that any of --online, --offline and --local selects. If none of these options
// is set, it keeps all rows.
func (t queueTask) selectQueues(rows []api.Row) []api.Row {
	online, offline, local := t.Options["online"] != "", t.Options["offline"] != "", t.Options["local"] != ""
	if !online && !offline && !local {
		return rows
	}
	self := t.status.Stats().Node
	return slices.DeleteFunc(rows, func(r api.Row) bool {
		running := r["state"] == "running"
		return !(online && running || offline && !running || local && r["leader"] == self)
	})
}

// addSizeColumns fills in the requested size and state columns of some queues.
func (l *queueList) addSizeColumns(ctx context.Context, queues []*meta.Queue, rows []api.Row) {
	columns := slices.DeleteFunc(slices.Clone(l.Args), func(column string) bool {
		return !strings.HasSuffix(column, "_ram") && !strings.HasPrefix(column, "message_bytes") && !slices.Contains(stateColumns(), column)
	})
	if len(columns) == 0 {
		return
	}
	var refs []api.ObjectRef
	var transient []bool // owned by one node, and lost with it
	for _, q := range queues {
		refs, transient = append(refs, api.ObjectRef{Kind: api.ObjectQueue, ID: uint64(q.ID)}), append(transient, q.Owner != 0)
	}
	for i, trends := range l.history.Trends(ctx, refs, api.Ranges{TimedOut: &l.timedOut}) {
		if rows[i]["state"] == "down" {
			continue // a former leader may still report old values
		}
		trends.AddState(rows[i])
		_, reported := trends["consumers"]
		for _, column := range columns {
			stat := strings.TrimSuffix(column, "_persistent")
			if n, ok := trends[stat]; ok && (stat == column || !transient[i]) {
				rows[i][column] = n.Now
			} else if !reported && rows[i]["messages"] != int64(0) {
				delete(rows[i], column) // unknown
			}
		}
	}
}

func stateColumns() []string {
	return []string{
		"memory", "consumer_utilisation", "consumer_capacity", "head_message_timestamp", "idle_since",
		"oldest_message_age", "oldest_message_age_lower_bound", "backlog_trend", "backlog_rate", "time_to_empty",
	}
}
