package command

import (
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// trashIDsMax limits the entries that the response to one request names.
const trashIDsMax = 100

// Removal is one request that may remove messages or objects. Its methods take the metadata after the request, and
// return the IDs of the entries of the trash that it may have made.
type Removal struct {
	mq.Disposal // for the context of the request
	user        string
	index       uint64 // of the metadata before the request
}

// NewRemoval takes the metadata before the request.
func NewRemoval(v *meta.View, user string, permanent bool) Removal {
	return Removal{Disposal: mq.Disposal{Permanent: permanent, Entry: mq.NewTrashID()}, user: user, index: v.Index()}
}

// OfMessages is for a purge of a queue, or a deletion of some of its messages.
func (r Removal) OfMessages(v *meta.View, q *meta.Queue) []string {
	if r.Permanent || !q.IsKeptOnDeletion() || v.TrashRetentionMs() == 0 {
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

// OfObject is for the deletion of an exchange or a vhost, or for a change of a policy.
func (r Removal) OfObject(v *meta.View, kind meta.TrashKind, vhost, name string) []string {
	return r.Matching(v, func(e *meta.TrashEntry) bool { return e.Kind == kind && e.VHost == vhost && e.Name == name })
}

// OfPolicies is for an import.
func (r Removal) OfPolicies(v *meta.View, policies []meta.Policy) []string {
	type key struct{ vhost, name string }
	isImported := map[key]bool{}
	for _, p := range policies {
		isImported[key{p.VHost, p.Name}] = true
	}
	return r.Matching(v, func(e *meta.TrashEntry) bool {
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
