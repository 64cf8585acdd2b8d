package command

import (
	"fmt"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
	"warren/mq"
)

// trashIDsMax limits the entries that the response to one request names.
const trashIDsMax = 100

// Removal is one request that may remove messages or objects. Its methods take the metadata after the request, and
// return the IDs of the entries of the trash that it may have made.
type Removal struct {
	mq.Disposal // for the context of the request
	Bound       Bound
	user        string
	index       uint64 // of the metadata before the request
}

// NewRemoval takes the metadata before the request.
func NewRemoval(v *meta.View, user string, permanent bool) Removal {
	return Removal{Disposal: mq.Disposal{Permanent: permanent, Entry: mq.NewTrashID()}, user: user, index: v.Index()}
}

// OfMessages is for a purge of a queue, or a deletion of some of its messages. q is nil for delayed and waiting messages.
func (r Removal) OfMessages(v *meta.View, q *meta.Queue) []string {
	if r.Permanent || q != nil && !q.IsKeptOnDeletion() || v.TrashRetentionMs() == 0 {
		return nil
	}
	return []string{r.Entry.String()}
}

// OfQueue is for the deletion of a queue.
func (r Removal) OfQueue(v *meta.View, q *meta.Queue) []string {
	e := v.DeletionOf(q.ID)
	if e == nil {
		return nil
	}
	return []string{e.ID.String()}
}

// OfObject is for the deletion of an exchange or a vhost, or for a change of a policy or a queue.
func (r Removal) OfObject(v *meta.View, kind meta.TrashKind, vhost, name string) []string {
	return r.Matching(v, func(e *meta.TrashEntry) bool { return e.Kind == kind && e.VHost == vhost && e.Name == name })
}

// OfImport is for the policies of an import, and for the queues that it changes.
func (r Removal) OfImport(v *meta.View, plan *definitions.Plan) []string {
	type key struct{ vhost, name string }
	isImported := map[key]bool{}
	for _, p := range plan.Policies() {
		isImported[key{p.VHost, p.Name}] = true
	}
	return r.Matching(v, func(e *meta.TrashEntry) bool {
		if e.Kind == meta.TrashedByChange {
			return plan.UpdatesQueue(e.VHost, e.Name)
		}
		return e.Kind == meta.TrashedByPolicy && isImported[key{e.VHost, e.Name}]
	})
}

// Matching selects among the entries that the user has made since the request began.
func (r Removal) Matching(v *meta.View, matches func(*meta.TrashEntry) bool) (ids []string) {
	for e := range v.Trash() {
		if e.Index() > r.index && e.Author == r.user && !e.Ended && matches(e) {
			ids = append(ids, e.ID.String())
		}
	}

	slices.Sort(ids)
	return ids[:min(len(ids), trashIDsMax)]
}

// permanentDeletionOption is the permanentOption of a command that deletes queues.
func permanentDeletionOption() Option {
	o := permanentOption()
	o.Help += ". A permanent deletion also erases the object's earlier entries"
	return o
}

// permanentOption marks a command as one that removes something. Its action finds the Removal in its task.
func permanentOption() Option {
	return Option{Name: "permanent", Default: false, Help: "Bypass the trash, so that nothing can bring back what this command removes"}
}

// IsPermanent reports whether a request for the command bypasses the trash.
func (c *Command) IsPermanent(req *api.Request) bool {
	return c.Has("permanent") && req.Options["permanent"] != ""
}

// showUndoHint names the entries that a command may have made. It is for people, so it is not on the standard output,
// and is omitted wherever banners are. It needs a terminal, because scripts and cron take any standard error for a failure.
func (l *Line) showUndoHint(ids []string) {
	if len(ids) == 0 || l.Warn == nil || !l.WarnsOnTerminal || !l.Print.IsForPeople() {
		return
	}

	hint := fmt.Sprintf("undo with: %s undo %s", l.Program, ids[0])
	if len(ids) > 1 {
		hint = fmt.Sprintf("undo with: %s undo ID, for each of %s", l.Program, strings.Join(ids, " "))
	}
	if l.Command.Group == GroupPolicies || l.Command.Group == GroupBackup {
		hint = "if the new limits drop messages, lift them and " + hint
	}
	l.Warn(strings.ToUpper(hint[:1]) + hint[1:])
}
