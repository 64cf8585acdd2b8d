package command

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"warren/management/api"
	"warren/management/backup"
	"warren/management/client"
	"warren/management/definitions"
)

const (
	// A restore waits launchTimeout for a node's process to respond, and readyTimeout for the node to become
	// ready. launchTimeout is short, because a wrong --data-dir is indistinguishable from a node that has not
	// started yet.
	launchTimeout = 15 * time.Second
	readyTimeout  = 2 * time.Minute
	// warningTimeout bounds the requests that a restore makes only to decide on a warning.
	warningTimeout = 5 * time.Second
	// definitionsPieceBytes is the approximate size of the definitions in one request. Quoting may double it,
	// and a node accepts 64 MiB.
	definitionsPieceBytes = 16 << 20
)

func restoreCommands() []Command {
	return []Command{
		{
			Name: "restore", Group: GroupBackup, Args: "<path> [<queue> ...]",
			Help: "Restore an entire backup, or only one vhost or selected queues",
			Details: "<path> is a backup file, or - for standard input. The file is verified before anything is changed. With --vhost, only that " +
				"vhost is restored. With queue names, only those queues are restored.\n" +
				"Shovels and federation upstreams are restored only with --links, because they consume from their peers at once.\n" +
				"If the node is still starting, the command waits for it.\n" +
				"Messages that are still in their queues are skipped. An interrupted restore can be repeated: it resumes without duplicating messages.\n" +
				"On a promoted standby, a backup that its former primary took after the promotion is rescued: the command adds only the messages " +
				"and queues that never reached the standby.\n" +
				"Except in a rescue, a stream keeps its offsets, so it is restored only if it has no other messages.",
			Examples: []string{"restore all.backup", "restore --dry-run all.backup", "restore --vhost shop all.backup orders invoices"},
			NumArgs:  Count{1, argsMax / 2},
			Options: []Option{
				{Name: "dry-run", Default: false, Help: "Show the planned changes without applying them"},
				{Name: "links", Default: false, Help: "Also restore shovels and federation upstreams, after the messages"},
				{Name: "rescue", Default: false, Help: "Add only what never reached this promoted standby, even if the backup is older than the promotion"},
				{Name: "everything", Default: false, Help: "Restore all of a former primary's backup, including what was consumed or deleted here, and also the messages that resemble undone ones"},
				{Name: "force", Default: false, Help: "Restore all messages, although the length limit of a queue then drops some"},
				permanentOption(),
			},
			Do: newAction(changeTask.restoreTopology), NumSentArgs: &Count{1, argsMax},
			Seconds: backupTimeoutSeconds, LongRunning: true,
			Local: restoreBackup,
		},
	}
}

// restoreBackup verifies the whole file before it changes anything. It then restores the topology, followed
// by the messages.
func restoreBackup(ctx context.Context, l *Line) error {
	if l.Switch("links") && len(l.Args) > 1 {
		return client.Fail(api.ExitUsage, "--links cannot be combined with queue names")
	}
	if l.Switch("rescue") && l.Switch("everything") {
		return client.Fail(api.ExitUsage, "--rescue cannot be combined with --everything")
	}
	if info, err := os.Stat(l.Args[0]); err == nil && info.IsDir() && l.Args[0] != stdioPath {
		return directoryError(l.Args[0])
	}
	f, cleanup, err := openSeekable(l)
	if err != nil {
		return client.Fail(api.ExitData, "%v", err)
	}
	defer cleanup()
	contents, err := backup.Check(f)
	if err != nil {
		return client.Fail(api.ExitData, "%s: %v\nNothing was changed.", l.Args[0], err)
	}
	if err := l.awaitStartingNode(ctx); err != nil {
		return err
	}
	nodes, closeConnections, err := l.Nodes.Pooled(backup.ConcurrentMax)
	if err != nil {
		return err
	}
	defer closeConnections()

	r := restore{line: l, nodes: nodes, queueNames: l.Args[1:], allVHosts: len(l.Args) == 1 && !l.Explicit["vhost"]}
	r.limited = map[string]limitRemovals{}
	omitted := slices.DeleteFunc(contents.Omitted, func(q backup.Queue) bool { return !r.isSelected(&q) })
	l.warnAboutOmitted(omitted)
	if err := r.makePlan(ctx, contents); err != nil {
		return err
	}
	if err := r.sendDefinitions(ctx, contents.Definitions); err != nil {
		return err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return client.Fail(api.ExitData, "%v", err)
	}
	if err := r.sendMessages(ctx, f); err != nil {
		return err
	}
	r.summarize()
	l.summarizeOmitted(omitted)
	if r.plan.Fork != nil {
		return r.skippedError()
	}
	if !l.Switch("dry-run") {
		r.warnAboutGuestUser(ctx, contents.Definitions)
	}
	if err := r.restoreLinks(ctx, contents.Definitions); err != nil {
		return err
	}
	return r.skippedError()
}

// skippedError returns an error that lists the queues and streams whose messages were not restored, or nil if
// there are none.
func (r *restore) skippedError() error {
	slices.Sort(r.missingQueues)
	slices.Sort(r.conflicts)
	slices.Sort(r.overLimit)

	var lines []string
	if len(r.missingQueues) > 0 {
		lines = append([]string{"The messages of these queues and exchanges were skipped, because they do not exist in the cluster:"}, r.missingQueues...)
	}
	if len(r.conflicts) > 0 {
		lines = append(lines, "These were not restored completely. To restore one, stop its publishers, delete it, and repeat the command:")
		lines = append(lines, r.conflicts...)
		lines = append(lines, "Read any new messages before you delete one. They can include dead letters and delayed messages of this backup, which are not restored twice.")
	}
	if len(r.overLimit) > 0 {
		lines = append(lines, "These queues lack room for the rest of their messages. Raise their limits and repeat the command, or add --force:")
		lines = append(lines, r.overLimit...)
	}
	if len(lines) == 0 {
		return nil
	}
	return client.Fail(api.ExitData, "%s", strings.Join(lines, "\n"))
}

// directoryError rejects a directory given in place of a backup, and names the newest backup in it.
func directoryError(dir string) error {
	entries, _ := os.ReadDir(dir) // an unreadable directory gets no hint
	hint, newest := "", time.Time{}
	for _, e := range entries {
		if info, err := e.Info(); err == nil && !e.IsDir() && strings.HasSuffix(e.Name(), backupSuffix) && !info.ModTime().Before(newest) {
			hint, newest = " The newest one in this directory is "+filepath.Join(dir, e.Name()), info.ModTime()
		}
	}
	return client.Fail(api.ExitData, "%s is a directory. Name a backup file.%s", dir, hint)
}

// awaitStartingNode waits for a node that was started just before the command. If the node does not become
// ready in time, the restore proceeds anyway: readiness requires all of the node's groups, and the restore
// may need only some.
func (l *Line) awaitStartingNode(ctx context.Context) error {
	wait := func(timeout time.Duration, goal string, check func(context.Context) error) error {
		waitCtx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if check(waitCtx) == nil {
			return nil
		}
		l.Print.Infof("Waiting up to %.0f s for the node to %s ...", timeout.Seconds(), goal)
		return Await(waitCtx, func() error { return check(waitCtx) })
	}
	if err := wait(launchTimeout, "start", l.checkLaunched); err != nil {
		return err
	}
	if l.Nodes.Alive(ctx) != nil {
		return nil // the first request reports the cause
	}
	if err := wait(readyTimeout, "become ready", l.checkAcceptsRestore); ctx.Err() != nil {
		return err
	}
	return nil
}

// checkLaunched fails while there is no node to send a request to. Other errors do not go away by waiting, and
// are left to the first request.
func (l *Line) checkLaunched(ctx context.Context) error {
	nodes, err := l.Nodes.Find()
	if err == nil && l.Nodes.LacksCredentials(nodes[0]) {
		return client.Fail(api.ExitUnavailable, "No running node was found in %s. Check --data-dir. For a node on another host, use --node, --user and --password.", l.Nodes.DataDir)
	}
	if err == nil {
		err = l.Nodes.Alive(ctx)
	}
	if e := (*client.Error)(nil); errors.As(err, &e) && e.Down {
		return err
	}
	return nil
}

// checkAcceptsRestore fails until the node has started. A node after stop_app passes the check, because it
// refuses only AMQP clients.
func (l *Line) checkAcceptsRestore(ctx context.Context) error {
	if err := l.checkStarted(ctx); api.ReadinessOf(err) != api.CodeAppStopped {
		return err
	}
	return nil
}

// openSeekable opens the backup file, and returns a cleanup function. Standard input is first copied to a
// temporary file.
func openSeekable(l *Line) (f *os.File, cleanup func(), err error) {
	if l.Args[0] != stdioPath {
		f, err = os.Open(l.Args[0])
		return f, func() { f.Close() }, err
	}
	if f, err = os.CreateTemp("", "warren-restore-*"); err != nil {
		return nil, nil, err
	}
	cleanup = func() {
		f.Close()
		os.Remove(f.Name())
	}
	if _, err = io.Copy(f, l.In); err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		cleanup()
	}
	return f, cleanup, err
}

// restore is the state of one restore command.
type restore struct {
	line       *Line
	nodes      *client.Nodes // for the requests about messages
	plan       *backup.Plan
	allVHosts  bool // if false, the named queues of one vhost are restored, or all its queues if none are named
	queueNames []string

	restoreResults
}

// onlyVHost returns the selected vhost, or nil for all.
func (r *restore) onlyVHost() *string {
	if r.allVHosts {
		return nil
	}
	return new(r.line.vhost())
}

func (r *restore) isSelected(q *backup.Queue) bool {
	return r.allVHosts || q.VHost == r.line.vhost() && (len(r.queueNames) == 0 || q.Kind.IsQueueOrStream() && slices.Contains(r.queueNames, q.Name))
}

// warnAboutDuplicates warns if queues or streams that are about to get messages already have some. A queue that cannot
// be counted in time is assumed to be empty, because a warning must not fail or delay a restore.
func (r *restore) warnAboutDuplicates(ctx context.Context, queues []backup.Queue) {
	targets := map[string]map[string]backup.QueueKind{} // by vhost and name
	for _, q := range queues {
		if q.Kind.IsQueueOrStream() && r.isSelected(&q) {
			if targets[q.VHost] == nil {
				targets[q.VHost] = map[string]backup.QueueKind{}
			}
			targets[q.VHost][q.Name] = q.Kind
		}
	}
	ctx, cancel := context.WithTimeout(ctx, warningTimeout)
	defer cancel()
	vhosts, _ := r.line.VHosts(ctx)
	nonEmpty := map[backup.QueueKind]uint64{}
	for _, vhost := range vhosts {
		if targets[vhost] == nil {
			continue
		}
		rows, _ := r.line.List(ctx, "list_queues", vhost, "name", "messages")
		for _, row := range rows {
			name, _ := row["name"].(string)
			kind, isTarget := targets[vhost][name]
			if n, known := row["messages"].(json.Number); known && n != "0" && isTarget {
				nonEmpty[kind]++
			}
		}
	}
	if n := nonEmpty[backup.KindQueue]; n > 0 {
		r.line.warn("the cluster already has messages in %s. They cannot be compared with this backup, "+
			"so restoring it duplicates every message that is in both.", formatCount(n, "target queue"))
	}
	if n := nonEmpty[backup.KindStream]; n > 0 {
		r.line.warn("the cluster already has messages in %s. Such a stream is skipped, unless its messages were restored from this backup.", formatCount(n, "target stream"))
	}
}

// warnAboutGuestUser warns if a full restore leaves the default user of a new cluster as an administrator.
func (r *restore) warnAboutGuestUser(ctx context.Context, file []byte) {
	type user struct{ Name string }
	var saved struct{ Users []user }
	if !r.allVHosts || json.Unmarshal(file, &saved) != nil || slices.Contains(saved.Users, user{"guest"}) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, warningTimeout)
	defer cancel()
	rows, _ := r.line.List(ctx, "list_users", r.line.vhost()) // the restore has succeeded in any case
	for _, row := range rows {
		if tags, _ := row["tags"].([]any); row["user"] == "guest" && slices.Contains(tags, any("administrator")) {
			r.line.warn("the default user guest is not in the backup, but is still an administrator of this cluster. "+
				"To remove it, run '%s delete_user guest'.", r.line.Program)
		}
	}
}

// restoreLinks restores the links of the backup if the operator requested that, and otherwise warns that they
// are skipped. They are skipped by default, because the links of a restored copy would consume messages from
// the same remote brokers as the original cluster.
func (r *restore) restoreLinks(ctx context.Context, file []byte) error {
	l := r.line
	links, names, err := definitions.OnlyLinks(file, r.onlyVHost())
	switch {
	case err != nil:
		return client.Fail(api.ExitData, "The links of the backup cannot be read: %v", err)
	case len(names) == 0 || len(r.queueNames) > 0:
	case !l.Switch("links"):
		l.warn("these links of the backup are skipped, because they would consume from their peers at once: %s. "+
			"If this cluster replaces the original one, repeat the command with --links.", strings.Join(names, ", "))
	case len(r.conflicts) > 0: // a link could move messages into a stream that must be deleted
		l.warn("these links of the backup are skipped until all queues and streams are restored: %s.", strings.Join(names, ", "))
	case l.Switch("dry-run"):
		l.Print.Summaryf("These links would be activated: %s", strings.Join(names, ", "))
	default:
		reply, err := l.Call(ctx, &api.Request{Verb: "import_definitions", VHost: l.vhost(), Args: []string{string(links)}})
		if reply.Message != "" {
			l.Print.Summaryf("%s", reply.Message)
		}
		return err
	}
	return nil
}

// sendTopology sends the definitions. If they are split into several pieces, all pieces are validated before
// the first is imported, so that an invalid piece changes nothing.
func (r *restore) sendTopology(ctx context.Context, file []byte) error {
	pieces := []definitions.Piece{{File: file, Queues: r.queueNames}}
	if len(file) > definitionsPieceBytes {
		var err error
		if pieces, err = definitions.Split(file, definitionsPieceBytes, r.onlyVHost(), r.queueNames); err != nil {
			return client.Fail(api.ExitData, "The backup cannot be restored: %v", err)
		}
	}
	if len(pieces) > 1 && r.line.option("dry-run") != "true" {
		dryRunLine := *r.line
		dryRunLine.Options, dryRunLine.Explicit = maps.Clone(dryRunLine.Options), maps.Clone(dryRunLine.Explicit)
		dryRunLine.Options["dry-run"], dryRunLine.Explicit["dry-run"] = "true", true
		if _, err := r.sendPieces(ctx, dryRunLine, pieces); err != nil {
			return err
		}
	}
	lines, err := r.sendPieces(ctx, *r.line, pieces)
	if err != nil || len(lines) == 0 {
		return err
	}
	r.line.Print.Summaryf("%s", strings.Join(lines, "\n"))
	return nil
}

// sendPieces sends the pieces, and returns the lines of the responses. Pieces repeat some entries, so only
// the last occurrence of a repeated line is kept.
func (r *restore) sendPieces(ctx context.Context, l Line, pieces []definitions.Piece) (lines []string, err error) {
	for _, p := range pieces {
		l.Args = []string{string(p.File)}
		if !r.allVHosts {
			l.Args = append(l.Args, l.vhost())
		}
		if len(r.queueNames) > 0 {
			l.Args = append(l.Args, p.Queues...)
		}
		reply, err := l.send(ctx)
		if err != nil {
			return nil, err
		}
		if reply.Message != "" {
			lines = append(lines, strings.Split(reply.Message, "\n")...)
		}
	}
	occurrences := map[string]int{}
	for _, line := range lines {
		occurrences[line]++
	}
	return slices.DeleteFunc(lines, func(line string) bool {
		occurrences[line]--
		return len(pieces) > 1 && occurrences[line] > 0
	}), nil
}

// restoreTopology imports the definitions of a backup. Optional further arguments select a vhost, and queues
// in it. The operator's own user is left unchanged: with the backup's password, the following message uploads
// would be rejected.
func (t changeTask) restoreTopology(ctx context.Context) (r api.Reply, err error) {
	b := []byte(t.Args[0])
	if len(t.Args) > 1 {
		b, err = definitions.Subset(b, t.view.Unfiltered(), t.Args[1], t.Args[2:])
	} else if t.view.User(t.operator.Name) != nil {
		b, err = definitions.WithoutUser(b, t.operator.Name)
	}
	if err != nil {
		return r, api.Refused(api.ExitData, "The backup cannot be restored: %v", err)
	}
	p, err := definitions.ReadBackup(b, t.metadata, t.VHost)
	if err != nil {
		return r, err
	}
	if len(t.Args) <= 2 || t.Options["dry-run"] != "" {
		return t.applyPlan(ctx, p)
	}
	before, after := definitions.RestoreMarkers(t.view.Unfiltered(), t.Args[1], t.Args[2:])
	if _, err = t.metadata.AdministerAll(ctx, before); err != nil {
		return r, err
	}
	if r, err = t.applyPlan(ctx, p); err == nil {
		_, err = t.metadata.AdministerAll(ctx, after)
	}
	return r, err
}
