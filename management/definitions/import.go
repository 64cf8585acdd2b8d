package definitions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"warren/fsm/meta"
	"warren/internal/textfile"
	"warren/internal/wallclock"
	"warren/management/api"
	"warren/mq"
)

const (
	// concurrentDeclarationsMax limits the concurrent declarations of queues, exchanges or bindings.
	concurrentDeclarationsMax = 1024
	// errorsShownMax limits the errors that are reported for one file.
	errorsShownMax = 20
)

// Cluster is the target of an import. It is safe for concurrent use.
type Cluster interface {
	// View returns the newest metadata that the node has applied.
	View() *meta.View
	// AdministerAll validates and commits additive changes in order. It returns the number committed before
	// the first error. Consecutive policies of a vhost are committed together, if they fit into one log
	// entry.
	AdministerAll(ctx context.Context, ops []meta.Op) (committed int, err error)
	// Clock returns the cluster's time, for dating changes and judging credentials.
	Clock() wallclock.Reading
	// IsTimeInDoubt reports whether the nodes' clocks disagree, so that Clock may be far ahead.
	IsTimeInDoubt() bool
	// Passwords returns the node's password configuration.
	Passwords() *Passwords
	// CheckChange returns the error that AdministerAll would return. CheckDeclaration returns the error that
	// Declare would return for a new queue or exchange; its code is mq.NotImplemented if RabbitMQ may support
	// the feature.
	CheckChange(op meta.Op) error
	CheckDeclaration(vhost string, op mq.Op) error
	// CheckBinding returns the error that Declare would return for a binding from x to q, or to an exchange
	// if q is nil. Neither needs to exist yet.
	CheckBinding(x *meta.Exchange, b *meta.Binding, q *meta.Queue) error
	// CheckLink validates the parameter of a link. If the parameter has a User, that user must have the
	// permissions that the link needs in this cluster. The result is the key of a local source or destination
	// that has no credentials of its own, or "" if there is none. If lenient is set, a URI option that cannot
	// take effect causes a warning instead of an error.
	CheckLink(p meta.Parameter, lenient bool) (localKey string, err error)
	// Declare creates a queue, an exchange or a binding, unless it exists.
	Declare(ctx context.Context, operator, vhost string, op mq.Op) error
}

// Import applies a definitions file on behalf of the node, and returns the plan. It skips invalid links,
// which must not keep a node from starting. If the file is invalid, the error is an api.Error.
func Import(ctx context.Context, cluster Cluster, file []byte) (*Plan, error) {
	p, err := readPlan(file, &Plan{cluster: cluster, vhost: "/", linkPolicy: skipInvalidLinks})
	if err != nil {
		return nil, err
	}
	return p, p.Apply(ctx, "warren")
}

// Read validates a file, and plans its import. Entries that name no vhost belong to vhost.
func Read(file []byte, cluster Cluster, vhost string) (*Plan, error) {
	return readPlan(file, &Plan{cluster: cluster, vhost: vhost})
}

// Options select how an operator's import treats a file.
type Options struct {
	// VHost is for the entries that name no vhost. If it is empty, they go into the ExportedVHost, or else into "/".
	VHost string
	// IntoVHost imports all vhost-scoped entries into VHost, as RabbitMQ does, and ignores all other entries.
	IntoVHost bool
	// SkipLinks neither checks nor plans the parameters of shovels and upstreams.
	SkipLinks bool
	// UpdateQueue, if set, gives existing queues their declarations in the file. A queue that cannot change is an error of the file.
	UpdateQueue QueueUpdater
}

// ReadWith is Read for an operator. It also refuses a file of another kind.
func ReadWith(file []byte, cluster Cluster, o Options) (*Plan, error) {
	p := &Plan{cluster: cluster, isOperators: true, vhost: o.VHost, forceVHost: o.IntoVHost, updateQueue: o.UpdateQueue}
	if o.SkipLinks {
		p.linkPolicy = skipAllLinks
	}
	return readPlan(file, p)
}

// ReadKeepingEmptyPolicies is like Read, but keeps a policy even if Warren supports none of its keys. As in
// RabbitMQ, that policy then overrides policies of lower priority.
func ReadKeepingEmptyPolicies(file []byte, cluster Cluster) (*Plan, error) {
	return readPlan(file, &Plan{cluster: cluster, vhost: "/", keepEmptyPolicies: true})
}

// ReadBackup plans the import of a backup's definitions, without its links. It also plans server-named
// queues, because their messages need them.
func ReadBackup(file []byte, cluster Cluster, vhost string) (*Plan, error) {
	return readPlan(file, &Plan{cluster: cluster, vhost: vhost, isBackup: true, linkPolicy: skipAllLinks})
}

func readPlan(file []byte, p *Plan) (*Plan, error) {
	text, err := textfile.Decode(file)
	if err != nil {
		return nil, api.Refused(api.ExitData, "Failed to parse the definitions: %v", err)
	}
	if err := p.parseFile(text); err != nil {
		return nil, api.Refused(api.ExitData, "Failed to parse the definitions: %v", err)
	}
	if len(p.errs) > 0 {
		return nil, api.Refused(api.ExitData, "%s\nNothing was changed.", joinErrors(p.errs))
	}
	return p, nil
}

func joinErrors(errs []string) string {
	if omitted := len(errs) - errorsShownMax; omitted > 0 {
		errs = append(errs[:errorsShownMax:errorsShownMax], fmt.Sprintf("and %d more", omitted))
	}
	return strings.Join(errs, "\n")
}

// Changes describes what Apply would create or update, one line each, in the order of the import.
func (p *Plan) Changes() []string {
	lines := p.describeOps(slices.Concat(p.adminChanges, p.exchanges, p.queues, p.bindings))
	for _, update := range p.Updates() {
		lines = append(lines, "Update: "+update)
	}
	return append(lines, p.describeOps(slices.Concat(p.vhostLimits, p.links))...)
}

// Versions returns the present meta.View.Version of each definition that Apply would write.
func (p *Plan) Versions() (versions []string) {
	for _, x := range slices.Concat(p.adminChanges, p.vhostLimits, p.links) {
		versions = append(versions, p.view.Version(p.view.RefOf(x.change)))
	}
	return versions
}

func (p *Plan) describeOps(ops []plannedOp) (lines []string) {
	for _, x := range ops {
		switch {
		case x.exists:
		case updatesExisting(p.view, x.change):
			lines = append(lines, "Update: "+x.description)
		default:
			lines = append(lines, "Create: "+x.description)
		}
	}
	return lines
}

// Policies returns the policies and operator policies that Apply would create or update.
func (p *Plan) Policies() (policies []meta.Policy) {
	for _, x := range p.adminChanges {
		if op, ok := x.change.(meta.PolicySet); ok {
			policies = append(policies, op.Policy)
		}
	}
	return policies
}

// updatesExisting reports whether op changes an object that exists in v.
func updatesExisting(v *meta.View, op meta.Op) bool {
	switch op := op.(type) {
	case meta.UserPut:
		return v.User(op.Name) != nil
	case meta.OldPasswordPut:
		return storedOldPasswordOf(v, op.User) != nil
	case meta.VHostPut:
		return v.VHost(op.Name) != nil
	case meta.TracingSet:
		return v.VHost(op.VHost) != nil
	case meta.PermissionSet:
		return v.Permission(op.User, op.VHost) != nil
	case meta.TopicPermissionSet:
		return v.TopicPermission(op.User, op.VHost, op.Exchange) != nil
	case meta.PolicySet:
		if op.Operator {
			return v.OperatorPolicy(op.VHost, op.Name) != nil
		}
		return v.Policy(op.VHost, op.Name) != nil
	case meta.ParameterSet:
		return v.Parameter(op.VHost, op.Component, op.Name) != nil
	case meta.SettingPut:
		_, exists := v.Setting(op.Name)
		return exists
	}
	return false
}

// Apply creates and updates the planned objects in dependency order. Changes made before an error are kept,
// and importing the file again completes the rest.
func (p *Plan) Apply(ctx context.Context, operator string) error {
	total := len(p.adminChanges) + len(p.exchanges) + len(p.queues) + len(p.bindings) + len(p.updates) + len(p.vhostLimits) + len(p.links)
	applied, err := p.commitChanges(ctx, p.adminChanges)
	if err != nil {
		return importError(ctx, err, applied, total)
	}
	for _, ops := range [][]plannedOp{p.exchanges, p.queues, p.bindings} {
		n, err := p.declareAll(ctx, operator, ops)
		applied += n
		if err != nil {
			return importError(ctx, err, applied, total)
		}
	}

	updated, err := p.applyUpdates(ctx)
	applied += updated
	if err != nil {
		return importError(ctx, err, applied, total)
	}

	if n, err := p.commitChanges(ctx, slices.Concat(p.vhostLimits, p.links)); err != nil {
		return importError(ctx, err, applied+n, total)
	}
	return nil
}

// commitChanges commits changes in order until one fails, and returns the number committed.
func (p *Plan) commitChanges(ctx context.Context, planned []plannedOp) (applied int, err error) {
	ops := make([]meta.Op, len(planned))
	for i := range ops {
		ops[i] = planned[i].change
	}
	if applied, err = p.cluster.AdministerAll(ctx, ops); err != nil && len(ops) > 0 { // the cluster can fail even if there are no changes
		err = fmt.Errorf("%s: %w", planned[min(applied, len(ops)-1)].description, err)
	}
	return applied, err
}

// importError describes why an import stopped, and how far it got.
func importError(ctx context.Context, err error, applied, total int) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return api.Refused(api.ExitUnavailable, "The import timed out after %d of %d objects. Run the command again with a longer --timeout to import the rest.", applied, total)
	}
	exit := api.ExitUnavailable
	if e := (*mq.Error)(nil); errors.As(err, &e) && e.Code != mq.InternalError {
		exit = api.ExitData // the file requests something invalid
	}
	return api.Refused(exit, "%v\n%d of %d objects were imported. Run the command again to import the rest.", err, applied, total)
}

// declareConcurrency returns how many of the objects may be declared at once. Concurrent declarations all pass the
// check of a vhost's max-queues, so queues that would exceed that limit are declared one at a time.
func declareConcurrency(v *meta.View, planned []plannedOp) int {
	queues := map[string]int64{} // by vhost
	for _, x := range planned {
		if q, ok := x.op.(mq.QueueDeclare); ok && v.Queue(x.vhost, q.Name) == nil {
			queues[x.vhost]++
		}
	}
	for vhost, count := range queues {
		limit, limited := v.VHostQueueLimit(vhost)
		if !limited {
			continue
		}
		for range v.EachQueue(vhost) {
			count++
		}
		if count > limit {
			return 1
		}
	}
	return concurrentDeclarationsMax
}

// declareAll declares independent objects concurrently until one fails, and returns the number declared.
func (p *Plan) declareAll(ctx context.Context, operator string, planned []plannedOp) (declared int, err error) {
	var declaredCount atomic.Int64
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(declareConcurrency(p.cluster.View(), planned))
	for _, x := range planned {
		if groupCtx.Err() != nil {
			break // declarations in progress continue
		}
		if q, ok := x.op.(mq.QueueDeclare); ok && p.isBackup {
			q.Restored = true
			x.op = q
		}
		group.Go(func() error {
			if err := p.cluster.Declare(ctx, operator, x.vhost, x.op); err != nil {
				return fmt.Errorf("%s: %w", x.description, err)
			}
			declaredCount.Add(1)
			return nil
		})
	}
	err = group.Wait()
	if declared = int(declaredCount.Load()); err == nil && declared < len(planned) {
		err = ctx.Err() // ctx ended before all declarations started
	}
	return declared, err
}
