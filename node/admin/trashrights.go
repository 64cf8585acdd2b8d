package admin

import (
	"cmp"
	"context"
	"errors"

	"warren/broker"
	"warren/broker/admin/trash"
	"warren/broker/topology/permit"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/role"
	"warren/mq"
)

// trashRights decides what the caller of one request may do with the trash. Rights come from the caller's present
// permissions, and never from the name of an entry's author.
type trashRights struct {
	broker     *broker.Broker
	caller     api.Caller
	visibility *role.Visibility // its View is older than every entry that is checked
	grants     map[string]vhostGrant
}

type vhostGrant struct {
	*permit.Grant
	err error
}

// newRights must be called before the entries are fetched.
func (s Trash) newRights(ctx context.Context, caller api.Caller) (*trashRights, error) {
	c, err := s.Broker.Current(ctx)
	if err != nil {
		return nil, err
	}

	visibility := &role.Visibility{View: c.View(), User: &caller.User, MayUse: s.MayUse, ContextErr: ctx.Err}
	return &trashRights{broker: s.Broker, caller: caller, visibility: visibility, grants: map[string]vhostGrant{}}, nil
}

func (r *trashRights) isAdministrator() bool { return r.caller.User.Has("administrator") }

// ownSinceMs returns the time before which the caller's permissions were those of a deleted user with its name, or 0.
func (r *trashRights) ownSinceMs() int64 {
	if r.isAdministrator() || r.caller.User.Rights != nil {
		return 0
	}
	return r.visibility.View.NameTakenMs(r.caller.User.Name)
}

// grant returns the caller's permissions in a vhost.
func (r *trashRights) grant(ctx context.Context, vhost string) (*permit.Grant, error) {
	g, isKnown := r.grants[vhost]
	if !isKnown {
		g.Grant, g.err = newPermit(r.broker, r.caller, vhost).Check(ctx)
		r.grants[vhost] = g
	}
	return g.Grant, cmp.Or(g.err, r.checkSameVHost(vhost))
}

// checkSameVHost refuses a vhost that was replaced during the request, because the permissions and the entries may then
// belong to different ones.
func (r *trashRights) checkSameVHost(vhost string) error {
	if r.broker.View().VHostVersion(vhost) == r.visibility.View.VHostVersion(vhost) {
		return nil
	}
	return mq.Errorf(mq.NotAllowed, "vhost '%s' was deleted or created during the request: try again", vhost)
}

// needsAdministrator reports whether no permission applies to an entry, because its vhost is deleted.
func needsAdministrator(e *trash.Entry) bool { return e.OfEarlierVHost || e.Kind == trash.DeletedVHost }

// visibleParts returns the parts of an entry that the caller may see. The error is a refusal if the entry is hidden.
// Administrators see all entries, as they see all queues and their counts.
func (r *trashRights) visibleParts(ctx context.Context, e *trash.Entry) ([]trash.Part, error) {
	if r.isAdministrator() {
		return e.Parts, nil
	}
	if needsAdministrator(e) {
		return nil, mq.Errorf(mq.AccessRefused, "only administrators have access to what a deleted vhost has left in the trash")
	}
	if e.SinceMs <= r.ownSinceMs() {
		return nil, mq.Errorf(mq.AccessRefused, "the entry is older than user '%s', whose name another user had before", r.caller.User.Name)
	}

	g, err := r.grant(ctx, e.VHost)
	if err != nil {
		return nil, err
	}
	if e.Kind == trash.DeletedExchange {
		return e.Parts, cmp.Or(g.TakeKept(e.Name), checkPartitions(e, g.ReadQueue))
	}

	var parts []trash.Part
	refusal := error(mq.Errorf(mq.AccessRefused, "the entry has no queues"))
	for _, p := range e.Parts {
		if err := ctx.Err(); err != nil { // each check may query a backend
			return nil, err
		}

		if err := checkReadPart(g, &p); err != nil {
			refusal = err
		} else {
			parts = append(parts, p)
		}
	}

	if len(parts) == 0 {
		return nil, refusal
	}
	return parts, nil
}

// checkPartitions checks the streams that were deleted with the exchange of a super stream.
func checkPartitions(e *trash.Entry, check func(queue string) error) error {
	for _, p := range e.Parts {
		if !p.IsStream() {
			continue
		}
		if err := check(p.Name); err != nil {
			return err
		}
	}
	return nil
}

func checkReadPart(g *permit.Grant, p *trash.Part) error {
	if p.Role == meta.RoleDelayed {
		return g.TakeKept(p.Name)
	}
	return g.ReadQueue(p.Name)
}

// checkSeesAll refuses an entry of which the caller sees only some queues. The error does not name the others.
func (r *trashRights) checkSeesAll(ctx context.Context, e *trash.Entry) error {
	parts, err := r.visibleParts(ctx, e)
	if err == nil && len(parts) < len(e.Parts) {
		return mq.Errorf(mq.AccessRefused, "entry %s also has messages of queues that user '%s' may not read", e.ID, r.caller.User.Name)
	}
	return err
}

// checkErase requires what the removal itself needs: read permission for messages, also write permission for delayed
// ones, and configure permission for a deleted object. An administrator could erase everything by a retention of 0.
func (r *trashRights) checkErase(ctx context.Context, e *trash.Entry) error {
	if err := r.checkSeesAll(ctx, e); err != nil || r.isAdministrator() {
		return err
	}

	g, err := r.grant(ctx, e.VHost)
	switch {
	case err != nil:
		return err
	case e.Kind == trash.DeletedExchange:
		return cmp.Or(g.ConfigureExchange(e.Name), checkPartitions(e, g.ConfigureQueue))
	case e.IsDeletion():
		return g.ConfigureQueue(e.Name)
	}

	for _, p := range e.Parts {
		if p.Role == meta.RoleDelayed {
			err = cmp.Or(err, g.Write(p.Name))
		}
	}
	return err
}

// checkTransfers checks the messages of an undo to the queue to, or to their own queues if that is empty. It precedes
// the plan, whose errors describe the destinations.
func (r *trashRights) checkTransfers(ctx context.Context, e *trash.Entry, to string) error {
	if err := r.checkSeesAll(ctx, e); err != nil || needsAdministrator(e) {
		return err
	}

	g, err := r.grant(ctx, e.VHost)
	if err != nil {
		return err
	}
	for _, p := range e.Parts {
		err = checkReadPart(g, &p)
		switch {
		case err != nil, p.Messages == 0 && to == "":
		case p.Role == meta.RoleDelayed && to == "":
			err = g.Write(p.Name)
		case p.Role == meta.RoleDelayed:
			err = cmp.Or(g.Write(p.Name), r.checkSend(g, e.VHost, "", to))
		default:
			err = r.checkSend(g, e.VHost, p.Name, cmp.Or(to, p.Name))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkSend requires what a move to a queue needs. The messages keep their user_id, exchange and routing key, which
// consumers may trust, and are not checked one by one. So another queue also needs the permission to bind it.
func (r *trashRights) checkSend(g *permit.Grant, vhost, from, to string) error {
	if err := g.Publish("", to, nil); err != nil || to == from {
		return err
	}

	if !r.visibility.Queue(vhost, to) {
		return meta.NoQueue(vhost, to)
	}
	return g.WriteQueue(to)
}

// checkRecreation checks the objects that an undo creates.
func (r *trashRights) checkRecreation(ctx context.Context, plan *trash.Plan) error {
	e := plan.Entry
	if needsAdministrator(e) {
		return nil // checkTransfers has refused all others
	}

	g, err := r.grant(ctx, e.VHost)
	if err != nil {
		return err
	}

	err = g.Recreate(plan.Ops)
	if refusal, ok := errors.AsType[*mq.Error](err); ok && r.mayBeHidden(e.VHost, refusal.Object) {
		return mq.Errorf(mq.AccessRefused, "the undo of entry %s needs permissions on an object that user '%s' may not see", e.ID, r.caller.User.Name)
	}
	return err
}

// mayBeHidden reports whether the caller may not see a queue or an exchange with a name.
func (r *trashRights) mayBeHidden(vhost, name string) bool {
	return !r.visibility.Queue(vhost, name) || !r.visibility.Exchange(vhost, name)
}

// visibleNotes replaces the notes of a plan for a restricted user, because they name the other ends of bindings.
func (r *trashRights) visibleNotes(plan *trash.Plan) []string {
	if len(plan.Notes) > 0 && r.visibility.Restricted(plan.Entry.VHost) {
		return []string{"some bindings are not restored, or messages of a stream get new offsets"}
	}
	return append([]string{}, plan.Notes...)
}

// visibleAuthor hides the names of other users from those who cannot see their clients and changes.
func (r *trashRights) visibleAuthor(e *trash.Entry) string {
	if e.Author == "" || r.visibility.Client(e.Author, e.VHost) {
		return e.Author
	}
	return "another user"
}

// asRefusal returns err if it denies access, and nil otherwise.
func asRefusal(err error) *mq.Error {
	if e, ok := errors.AsType[*mq.Error](err); ok && (e.Code == mq.AccessRefused || e.Code == mq.NotAllowed) {
		return e
	}
	return nil
}
