package standby

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"

	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// state is the replicated state of a cluster's role.
type state struct {
	meta.Site `json:"-"`

	Token uint64 // random; tells the proposer whether its change was applied

	// History names the messages of this cluster: in two clusters with one history, a queue ID and a seq mean
	// the same message. It is empty in a cluster that has always been a primary. See historyOf.
	History    string
	Recoveries int    // View.RecoveryCount when History was set
	Handovers  uint64 // within History

	HasOwnDefinitions bool // a new standby has not copied the primary's yet
	// FinalRevision is the revision of the stopped primary in the last round of a handover. Both clusters store it.
	FinalRevision uint64

	URLs      []string // of the other cluster, with credentials
	Pairing   uint64   // random; names the last "standby follow", so that the end of a pairing does not affect a later one
	SinceMs   int64    // when the cluster began to follow
	PointMs   int64    // see Status
	LagBytes  int64
	HeldBytes int64 // estimates the messages of a standby, including uncommitted ones
	Problem   string

	IncompleteSinceMs int64 // see Status

	MustClear      bool               // a standby's groups may have messages of another history
	MustSuspend    bool               // a superseded cluster's groups may be active
	Fork           *pendingFork       // a promotion must record it first
	Activate       queue.MirrorAction // how a promotion activates the groups
	Offered        bool               // a primary waits for a standby that accepts a handover
	OfferedURLs    []string           // of that standby
	Successor      string             // the ID of the cluster that has accepted it
	Discard, Force bool               // of the HandoverOptions
	// MustCount means that a stopping primary has yet to count its transient messages. It has suspended no group.
	MustCount bool
	Drained   bool // it has closed its clients, and has counted

	// The former primaries are kept in every role.
	Supersedes []partner // those that have not learned of the promotion
	Watched    []partner // the others

	Test   bool     // the cluster was promoted for a test
	Spared *partner // the primary during a test, unless the pairing has ended
}

func stateOf(v *meta.View) (st state) {
	_ = json.Unmarshal([]byte(v.SiteDetails()), &st) // they are empty, or were written by commit
	st.Site = v.Site()
	return st
}

// historyOf returns the history of a cluster. A disaster recovery starts a new one, because it can reuse seqs.
// The former history is then a prefix of the result.
func historyOf(v *meta.View) string {
	st := stateOf(v)
	history := cmp.Or(st.History, v.ClusterID())
	if n := v.RecoveryCount(); n != st.Recoveries {
		return fmt.Sprintf("%s+%s.%d", history, v.ClusterID(), n)
	}
	return history
}

var errConflict = errors.New("the cluster's role was changed concurrently")

// errUnchanged ends an update that has nothing to do.
var errUnchanged = errors.New("unchanged")

// commit replaces the state that has st.Revision by st, and then updates st. See meta.SiteChange for primaryIndex.
func (s *Service) commit(ctx context.Context, st *state, primaryIndex uint64, also ...meta.Op) error {
	st.Token = rand.Uint64()
	details, err := json.Marshal(st)
	if err != nil {
		return err
	}
	op := meta.SiteChange{Revision: st.Revision, Role: st.Role, Round: st.Round, Details: string(details), PrimaryIndex: primaryIndex}
	results, err := s.Meta.Propose(ctx, append([]meta.Op{op}, also...)...)
	if err != nil {
		return err
	}
	if results[0].Value != true && stateOf(s.Meta.View()).Token != st.Token { // a repeated request fails
		return errConflict
	}
	st.Revision++
	return nil
}

// update changes the current state. It calls change again if another node was faster.
func (s *Service) update(ctx context.Context, change func(*meta.View, *state) error) (state, error) {
	for {
		v, err := s.currentView(ctx)
		if err != nil {
			return state{}, err
		}
		st := stateOf(v)
		if err := change(v, &st); err != nil {
			return st, err
		}
		if err := s.commit(ctx, &st, 0); !errors.Is(err, errConflict) {
			return st, err
		}
	}
}

func (s *Service) currentView(ctx context.Context) (*meta.View, error) {
	c, err := s.Meta.Current(ctx)
	if err != nil {
		return nil, err
	}
	return c.View(), nil
}

// awaitView returns the first View for which done is true.
func (s *Service) awaitView(ctx context.Context, done func(*meta.View) bool) (*meta.View, error) {
	for {
		v, changed := s.Meta.Watch()
		if done(v) {
			return v, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func refuse(format string, args ...any) error {
	return mq.Errorf(mq.PreconditionFailed, format, args...)
}

// textOf returns the text of an error without an AMQP code.
func textOf(err error) string {
	if e, ok := err.(*mq.Error); ok {
		return e.Text
	}
	return err.Error()
}
