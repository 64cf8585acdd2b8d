package command

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/management/api"
	"warren/mq"
)

// Trash brings back and erases what has been removed. Each method with a caller checks its permissions, and treats an
// entry that it may not see as missing. An empty vhost stands for all.
type Trash interface {
	List(ctx context.Context, caller api.Caller, vhost string, limit int) (api.TrashList, error)
	Find(ctx context.Context, caller api.Caller, id mq.TrashID) (api.TrashEntry, error)

	// Undo and Replay wait a few seconds for their messages, and so do AwaitUndo and AwaitReplay. The remaining
	// messages are sent even if nobody waits.
	Undo(ctx context.Context, caller api.Caller, id mq.TrashID, o api.UndoOptions) (api.Undo, error)
	AwaitUndo(ctx context.Context, caller api.Caller, id mq.TrashID) (remaining uint64, err error)
	Replay(ctx context.Context, caller api.Caller, q *meta.Queue, o api.ReplayOptions) (api.Replay, error)
	AwaitReplay(ctx context.Context, caller api.Caller, q *meta.Queue, id string, lastRemaining uint64) (remaining uint64, err error)

	// KeepFetched precedes the settlement of messages that an operator has fetched, and checks no permission.
	KeepFetched(ctx context.Context, q *meta.Queue, held []mq.Held, verdict mq.Verdict) (entries []string, _ error)

	Erase(ctx context.Context, caller api.Caller, id mq.TrashID) (api.Erased, error)
	// Empty erases the entries that the caller may erase.
	Empty(ctx context.Context, caller api.Caller, vhost string) (api.Erased, error)
	// SetRetention is for administrators.
	SetRetention(ctx context.Context, d time.Duration) error
}

// trashTask runs the commands for the trash and for replays.
type trashTask struct {
	messageTask
	trash Trash
}

func (trashTask) Bind(t *task, n *Node) trashTask {
	return trashTask{messageTask{}.Bind(t, n), n.Trash}
}

// caller lets the tag administrator replace the permissions. Other users need theirs.
func (t trashTask) caller() api.Caller {
	return api.Caller{User: *t.operator, Command: t.operator.Has("administrator")}
}

func trashCommands() []Command {
	return []Command{
		{
			Name: "list_trash", Group: GroupTrash,
			Help: "List what was purged, deleted or given up, and can be brought back",
			Details: "The newest entry comes first, and the banner shows the retention. Without --vhost, the list covers all vhosts. " +
				"A user who is not an administrator sees only the queues and exchanges that the user may read.",
			Examples:  []string{"list_trash", "list_trash --vhost shop --formatter json"},
			AllowedTo: VHostUsers, AnyVHost: true,
			Do: newAction(trashTask.listTrash),
			Columns: []Term{
				{"id", "ID of the entry, for undo and empty_trash"},
				{"what", "purge, deleted_messages, policy, queue_change, deleted_queue, expired_queue, auto_deleted_queue, deleted_exchange, deleted_vhost, " +
					"delivery_limit, former_ttl, get, no_destination or no_room"},
				{"vhost", "Vhost name"},
				{"name", "Name of the queue, exchange, vhost or policy"},
				{"when", "Time of the latest removal, in UTC"},
				{"who", "User who removed it; empty if the broker did"},
				{"messages", "Number of messages"},
				{"bytes", "Size of their bodies"},
				{"kept_until", "Time at which the entry is erased, in UTC"},
				{"undoing", "Whether an undo is in progress"},
			},
			Local: printTrash,
		},
		{
			Name: "empty_trash", Group: GroupTrash, Args: "[<id>]",
			Help: "Erase one entry of the trash, or all",
			Details: "Nothing can bring an erased entry back, and an undo of it stops. Without <id>, the command erases all entries that the user " +
				"may erase: those of the vhost given by --vhost, or else those of all vhosts.",
			Examples:  []string{`empty_trash "$ID"`, "empty_trash --vhost shop"},
			NumArgs:   Count{0, 1},
			AllowedTo: VHostUsers, AnyVHost: true, AuditArgs: true, LongRunning: true,
			Do:     newAction(trashTask.emptyTrash),
			Banner: bannerf("Erasing from the trash ..."),
			Local:  printErased,
		},
		{
			Name: "set_trash_retention", Group: GroupTrash, Args: "<duration>",
			Help: "Set how long the trash keeps its entries, or turn it off",
			Details: "<duration> is from a second to ten years, such as 90min, 24h or 7d, and also applies to the present entries. 0 erases all " +
				"entries and turns the trash off. The default is 24h. list_trash shows the present value.",
			Examples:  []string{"set_trash_retention 24h", "set_trash_retention 0"},
			NumArgs:   Count{1, 1},
			AuditArgs: true, LongRunning: true,
			Do:     newAction(trashTask.setRetention),
			Banner: bannerf("Setting the retention of the trash to %s ...", bannerArg(0)),
			Done:   understoodDurationArg,
		},
	}
}

func (t trashTask) listTrash(ctx context.Context) (api.Reply, error) {
	list, err := t.trash.List(ctx, t.caller(), t.VHost, math.MaxInt)
	if err != nil {
		return api.Reply{}, err
	}

	var r api.Reply
	for _, e := range list.Entries {
		t.addRow(&r, api.Row{
			"id":         e.ID,
			"what":       e.Kind,
			"vhost":      e.VHost,
			"name":       e.Name,
			"when":       formatTimeMs(e.RemovedAtMs),
			"who":        e.User,
			"messages":   e.Messages,
			"bytes":      e.Bytes,
			"kept_until": formatTimeMs(e.KeptUntilMs),
			"undoing":    e.Undoing,
		})
	}

	if list.RetentionMs > 0 {
		r.Message = typed.FormatDuration(mq.Duration(list.RetentionMs))
	}
	r.Warning = t.describeTrashGaps(&list)
	return r, nil
}

// describeTrashGaps says why a list may lack what the operator is looking for.
func (t trashTask) describeTrashGaps(list *api.TrashList) string {
	switch {
	case list.RetentionMs == 0:
		return "the trash is off, so removals are permanent. To turn it on, use 'set_trash_retention 24h'."
	case len(list.UnavailableGroups) > 0:
		return fmt.Sprintf("the Raft groups %v have not responded, so entries may be missing or have more messages.", list.UnavailableGroups)
	}
	return ""
}

func formatTimeMs(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

func printTrash(ctx context.Context, l *Line) error {
	reply, err := l.sendRequest(ctx, l.requestAnyVHost())
	if err != nil {
		return err
	}

	if reply.Message == "" {
		l.Print.Infof("Listing the trash, which is off ...")
	} else {
		l.Print.Infof("Listing the trash, which keeps its entries for %s ...", reply.Message)
	}
	l.ShowRows(reply.Rows)
	return nil
}

func (t trashTask) emptyTrash(ctx context.Context) (r api.Reply, err error) {
	var erased api.Erased
	if len(t.Args) == 0 {
		erased, err = t.trash.Empty(ctx, t.caller(), t.VHost)
	} else {
		erased, err = t.eraseEntry(ctx)
	}
	if err != nil {
		return r, markFinal(err)
	}

	r.Message = fmt.Sprintf("Erased %s with %s.", formatEntries(erased.Entries), formatCount(erased.Messages, "message"))
	if erased.Refused > 0 {
		r.Warning = fmt.Sprintf("the trash still has %s that you may see, but not erase.", formatEntries(erased.Refused))
	}
	return r, nil
}

func (t trashTask) eraseEntry(ctx context.Context) (api.Erased, error) {
	id, err := t.trashIDFromArg(ctx)
	if err != nil {
		return api.Erased{}, err
	}
	return t.trash.Erase(ctx, t.caller(), id)
}

// trashIDFromArg also refuses an entry that is not in the vhost of the request, if that names one.
func (t trashTask) trashIDFromArg(ctx context.Context) (mq.TrashID, error) {
	id, err := mq.ParseTrashID(t.arg(0))
	if err != nil {
		return 0, api.Refused(api.ExitUsage, "%q is not the ID of an entry. list_trash shows the IDs", t.arg(0))
	}
	if t.VHost == "" {
		return id, nil
	}

	e, err := t.trash.Find(ctx, t.caller(), id)
	if err == nil && e.VHost != t.VHost {
		return 0, api.Refused(api.ExitData, "entry %s is in vhost '%s', not in '%s'", id, e.VHost, t.VHost)
	}
	return id, err
}

func formatEntries(n int) string {
	if n == 1 {
		return "1 entry"
	}
	return fmt.Sprintf("%d entries", n)
}

func printErased(ctx context.Context, l *Line) error {
	reply, err := l.sendRequest(ctx, l.requestAnyVHost())
	if err == nil {
		l.Print.Summaryf("%s", reply.Message)
	}
	return err
}

func (t trashTask) setRetention(ctx context.Context) (api.Reply, error) {
	d, err := typed.Duration(t.arg(0))
	if err != nil {
		return api.Reply{}, api.Refused(api.ExitUsage, "the retention %v", err)
	}
	return api.Reply{}, markFinal(t.trash.SetRetention(ctx, d))
}

// markFinal gives api.ExitData to a refusal that a repetition would not change; see isFinal.
func markFinal(err error) error {
	if e, ok := errors.AsType[*mq.Error](err); ok && (e.Code == mq.NotFound || e.Code == mq.PreconditionFailed) {
		return api.Refused(api.ExitData, "%s", e.Text)
	}
	return err
}
