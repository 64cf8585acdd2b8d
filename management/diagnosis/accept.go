package diagnosis

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"warren/fsm/acceptance"
	"warren/fsm/meta"
	"warren/internal/timetext"
	"warren/management/role"
	"warren/mq"
)

const (
	// Every diagnosis reads all acceptances. Requests that arrive together can exceed these limits by their number.
	acceptancesMax         = 1000
	acceptancesPerVHostMax = 100
	// acceptanceTextBytesMax bounds a name, a pattern and a note.
	acceptanceTextBytesMax = 255
)

// Metadata commits an operator's changes, with their audits.
type Metadata interface {
	AdministerAll(ctx context.Context, ops []meta.Op) (committed int, err error)
}

// AcceptRequest asks to accept findings. The vhost is ignored for the kinds about the cluster and its nodes.
type AcceptRequest struct {
	acceptance.Target
	Until string `json:"until"` // see timetext.Expiry; empty for good
	Note  string `json:"note"`
	// Zone applies to a time in Until that names none. It is UTC if empty.
	Zone string `json:"zone"`
	// Matching is a name that the pattern must match, or empty.
	Matching string `json:"matching"`
}

// Acceptance is an acceptance.Record as operators see it.
type Acceptance struct {
	ID string `json:"id"`
	acceptance.Target
	User    string `json:"user"`
	TimeMs  int64  `json:"time"`
	UntilMs int64  `json:"until,omitempty"`
	Note    string `json:"note,omitempty"`
	// MayWithdraw is about the operator who asks.
	MayWithdraw bool `json:"may_withdraw"`
}

// mayAccept reports whether an operator may accept the findings of a vhost. Only an administrator has the empty one.
func mayAccept(v role.View, vhost string) bool { return v.Visibility.Administers(vhost) }

// showAcceptance returns nil unless the operator may see the change that made the record. Its author, pattern and note can
// name what others may not know.
func showAcceptance(v role.View, r *acceptance.Record) *Acceptance {
	s := v.Visibility
	isMonitored := s.Monitors() && (r.VHost == "" || s.CanAccess(r.VHost))
	if !isMonitored && !mayAccept(v, r.VHost) {
		return nil
	}

	return &Acceptance{
		ID:          r.ID(),
		Target:      r.Target,
		User:        r.User,
		TimeMs:      r.TimeMs,
		UntilMs:     r.UntilMs,
		Note:        r.Note,
		MayWithdraw: mayAccept(v, r.VHost),
	}
}

// ListAcceptances returns those in force that an operator may see, the oldest first. A vhost omits those of the others.
func ListAcceptances(v role.View, vhost string, now time.Time) []*Acceptance {
	list := []*Acceptance{}
	for _, r := range acceptance.Stored(v.Unfiltered()) {
		isSelected := vhost == "" || r.VHost == "" || r.VHost == vhost
		if a := showAcceptance(v, r); a != nil && isSelected && r.IsInForce(v.Unfiltered(), now.UnixMilli()) {
			list = append(list, a)
		}
	}

	slices.SortStableFunc(list, func(a, b *Acceptance) int { return cmp.Compare(a.TimeMs, b.TimeMs) })
	return list
}

// Accept stores an acceptance, or replaces the one with the same target. A refusal is an mq.Error.
func Accept(ctx context.Context, m Metadata, v role.View, req AcceptRequest, now time.Time) (*Acceptance, error) {
	if err := req.check(); err != nil {
		return nil, err
	}
	untilMs, err := timetext.ExpiryIn(cmp.Or(req.Until, "forever"), cmp.Or(req.Zone, "UTC"), now)
	if err != nil {
		return nil, refuse("%v", err)
	}

	if Kind(req.Kind).scope() != ofVHost {
		req.VHost = ""
	}
	switch {
	case req.VHost == "" && !mayAccept(v, ""):
		return nil, mq.Errorf(mq.AccessRefused, "only an administrator can accept findings about the cluster, its nodes or all vhosts")
	case !mayAccept(v, req.VHost):
		return nil, mq.Errorf(mq.AccessRefused, "only an administrator of the vhost can accept its findings")
	case req.VHost != "" && v.VHost(req.VHost) == nil:
		return nil, mq.Errorf(mq.NotFound, "no vhost '%s'", req.VHost)
	}

	r := &acceptance.Record{
		Target:       req.Target,
		User:         v.Visibility.User.Name,
		TimeMs:       now.UnixMilli(),
		UntilMs:      untilMs,
		Note:         req.Note,
		VHostVersion: v.Unfiltered().VHostVersion(req.VHost),
	}
	ops, err := makeRoom(v.Unfiltered(), r, now)
	if err != nil {
		return nil, err
	}

	_, err = m.AdministerAll(ctx, append(ops, r.Put()))
	return showAcceptance(v, r), err
}

// refuse returns an error of one line, whatever input it repeats.
func refuse(format string, args ...any) error {
	return mq.Errorf(mq.PreconditionFailed, "%s", strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", `\n`))
}

func (req *AcceptRequest) check() error {
	s, namesObjects := Kind(req.Kind).scope(), req.Object != "" || req.Pattern != ""
	switch {
	case max(len(req.Kind), len(req.Object), len(req.Pattern), len(req.Note), len(req.Zone), len(req.Matching)) > acceptanceTextBytesMax:
		return refuse("a kind, a name, a pattern and a note have at most %d bytes", acceptanceTextBytesMax)
	case s == 0:
		return refuse("'%s' is not a kind of finding. The kinds are: %s", req.Kind, listAcceptableKinds())
	case s == ofOutage:
		return refuse("%s is an outage, which cannot be accepted", req.Kind)
	case s == ofCluster && namesObjects:
		return refuse("%s concerns the whole cluster: omit the object and the pattern", req.Kind)
	case s != ofCluster && !namesObjects:
		return refuse("name the object of the finding, or give a pattern, such as '.*' for all")
	case req.Object != "" && req.Pattern != "":
		return refuse("give an object or a pattern, not both")
	}

	pattern, err := compileAcceptPattern(req.Pattern)
	if err != nil {
		return refuse("the pattern must be a regular expression, such as '^reports\\.': %v", err)
	}
	if req.Matching != "" && !pattern.MatchString(req.Matching) {
		return refuse("the pattern '%s' does not match '%s', so it would not accept this finding", req.Pattern, req.Matching)
	}
	return nil
}

// makeRoom returns the deletions of the records that have ended, or an error if too many remain.
func makeRoom(v *meta.View, added *acceptance.Record, now time.Time) (deletions []meta.Op, err error) {
	inCluster, inVHost := 0, 0
	for _, r := range acceptance.Stored(v) {
		switch {
		case r.Target == added.Target: // it is replaced
		case !r.IsInForce(v, now.UnixMilli()):
			deletions = append(deletions, r.Delete())
		case r.VHost == added.VHost:
			inVHost++
			inCluster++
		default:
			inCluster++
		}
	}

	if inVHost >= acceptancesPerVHostMax || inCluster >= acceptancesMax {
		return nil, mq.Errorf(mq.PreconditionFailed, "a vhost can have %d acceptances, and a cluster %d: withdraw some, or replace them with a pattern",
			acceptancesPerVHostMax, acceptancesMax)
	}
	return deletions, nil
}

// Withdraw deletes an acceptance. One that the operator may not see is refused like one that does not exist.
func Withdraw(ctx context.Context, m Metadata, v role.View, vhost, id string, now time.Time) error {
	list := ListAcceptances(v, vhost, now)
	at := slices.IndexFunc(list, func(a *Acceptance) bool { return a.ID == id })
	switch {
	case at < 0:
		return mq.Errorf(mq.NotFound, "no acceptance has that ID: list_acceptances shows them")
	case !list[at].MayWithdraw:
		return mq.Errorf(mq.AccessRefused, "only an operator who may make an acceptance can withdraw it")
	}

	r := acceptance.Record{Target: list[at].Target}
	_, err := m.AdministerAll(ctx, []meta.Op{r.Delete()})
	return err
}
