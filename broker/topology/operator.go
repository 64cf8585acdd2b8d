package topology

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"warren/broker/topology/arguments"
	"warren/fsm/acceptance"
	"warren/fsm/meta"
	"warren/mq"
)

// Limits on the values that an operator may set.
const (
	maxTags             = 64
	maxTagBytes         = 255
	maxSettingNameBytes = 300
	maxSettingBytes     = 64 << 10
	maxNameBytes        = 255
	// maxChangeBytes limits one change, and one batch of changes. An entry too large for a frame would never
	// be replicated.
	maxChangeBytes = 1 << 20
)

// Operator executes administrative changes without permission checks. It is safe for concurrent use.
type Operator struct {
	Catalog     Catalog
	Queues      Queues
	Placement   Placement
	Incarnation func() mq.IncarnationID // returns this node's current incarnation
	VHosts      VHostDefaults
	// AfterPolicyChange, if set, completes a request that has changed the policies of some vhosts, or a queue's arguments.
	AfterPolicyChange func(ctx context.Context, before *meta.View, vhosts []string) error

	declarations proposalBatcher // batches the proposals of DeclareAs
}

// Access returns a user's permissions in a vhost.
func (o *Operator) Access(user mq.User, vhost string) *Access {
	return newAccess(user, vhost)
}

// Administer validates and commits an administrative change, and returns once every live node has applied it.
// changed reports whether it had any effect.
func (o *Operator) Administer(ctx context.Context, op meta.Op) (changed bool, err error) {
	if err := o.CheckChange(op); err != nil {
		return false, err
	}
	c, err := o.Catalog.Current(ctx)
	if err != nil {
		return false, err
	}
	if d, ok := op.(meta.VHostDelete); ok {
		if err := checkDeletable(c.View(), d.Name); err != nil {
			return false, err
		}
	}
	ops, err := o.withDefaults(c, op, 0)
	if err != nil {
		return false, err
	}
	switch op := op.(type) { // also delete the object's settings
	case meta.VHostDelete:
		ops = append(ops, meta.SettingDelete{Name: meta.VHostLimitsSetting(op.Name)})
	case meta.UserDelete:
		ops = append(ops, meta.SettingDelete{Name: meta.UserLimitsSetting(op.Name)})
		ops = append(ops, c.View().MarkDeletedUser(op.Name)...)
	}
	results, err := proposeAudited(ctx, o.Catalog, ops...)
	if err != nil {
		return false, err
	}
	r := results[0]
	if err := r.Error(); err != nil {
		return false, err
	}
	changed, _ = r.Value.(bool)
	return changed, o.completePolicyChange(ctx, c.View(), op)
}

func (o *Operator) completePolicyChange(ctx context.Context, before *meta.View, ops ...meta.Op) error {
	var vhosts []string
	for _, op := range ops {
		switch op := op.(type) {
		case meta.PolicySet:
			vhosts = append(vhosts, op.VHost)
		case meta.PolicyClear:
			vhosts = append(vhosts, op.VHost)
		}
	}
	if o.AfterPolicyChange == nil || len(vhosts) == 0 {
		return nil
	}

	slices.Sort(vhosts)
	return o.AfterPolicyChange(ctx, before, slices.Compact(vhosts))
}

// checkDeletable rejects the deletion of a vhost that is protected, or that holds the state of a migration.
// The parameter's name is defined by package migration.
func checkDeletable(v *meta.View, vhost string) error {
	if h := v.VHost(vhost); h != nil && h.Protected() {
		return mq.Errorf(mq.PreconditionFailed, "virtual host '%s' is protected from deletion", vhost)
	}
	if v.Parameter(vhost, "migration", "migration") != nil {
		return mq.Errorf(mq.PreconditionFailed, "virtual host '%s' holds the state of the running migration: "+
			"run warren migrate finish or abandon first", vhost)
	}
	return nil
}

// maxBatchOps limits the changes that are committed together.
const maxBatchOps = 1000

// AdministerAll validates and commits a list of additive changes. It returns how many succeeded, in order,
// before the first error.
func (o *Operator) AdministerAll(ctx context.Context, changes []meta.Op) (applied int, err error) {
	c, err := o.Catalog.Current(ctx)
	if err != nil {
		return 0, err
	}
	var ops []meta.Op
	var isRequested []bool // false for vhost defaults, which may conflict with the caller's own changes
	newVHosts := 0
	for _, op := range changes {
		if err := o.CheckChange(op); err != nil {
			return 0, err
		}
		expanded, err := o.withDefaults(c, op, newVHosts)
		if err != nil {
			return 0, err
		}
		if h, ok := op.(meta.VHostPut); ok && c.View().VHost(h.Name) == nil {
			newVHosts++
		}
		for i, op := range expanded {
			ops, isRequested = append(ops, op), append(isRequested, i == 0)
		}
	}
	for batch := range splitBatches(ops) {
		results, err := proposeAudited(ctx, o.Catalog, batch...)
		if err != nil {
			return applied, err
		}
		for i, r := range results {
			if !isRequested[i] {
				continue
			}
			if err := r.Error(); err != nil {
				return applied, err
			}
			applied++
		}
		isRequested = isRequested[len(batch):]
	}
	return applied, o.completePolicyChange(ctx, c.View(), changes...)
}

// splitBatches splits changes into batches that are committed together. Consecutive policies of a vhost stay
// in one batch if they fit. Otherwise a policy could take effect before the higher-priority one that
// overrides it, and its length limit could discard messages.
func splitBatches(ops []meta.Op) iter.Seq[[]meta.Op] {
	return func(yield func([]meta.Op) bool) {
		for len(ops) > 0 {
			end, safeEnd := 0, 0
			for size := 0; end < min(len(ops), maxBatchOps) && size < maxChangeBytes; {
				size += len(meta.AppendOps(nil, ops[end]))
				end++
				if end == len(ops) || !arePoliciesOfOneVHost(ops[end-1], ops[end]) {
					safeEnd = end
				}
			}
			end = cmp.Or(safeEnd, end)
			if !yield(ops[:end:end]) {
				return
			}
			ops = ops[end:]
		}
	}
}

func arePoliciesOfOneVHost(a, b meta.Op) bool {
	p, aIsPolicy := a.(meta.PolicySet)
	q, bIsPolicy := b.(meta.PolicySet)
	return aIsPolicy && bIsPolicy && p.VHost == q.VHost
}

func checkSize(op meta.Op) error {
	if size := len(meta.AppendOps(nil, op)); size > maxChangeBytes {
		return mq.Errorf(mq.PreconditionFailed, "the change has %d bytes, the limit is %d", size, maxChangeBytes)
	}
	return nil
}

// CheckChange validates an administrative change as far as is possible before it is applied.
func (o *Operator) CheckChange(op meta.Op) error {
	if err := checkAdministration(op); err != nil {
		return err
	}
	return firstError(checkSize(op), checkPassword(op))
}

// ForgetNode permanently removes a node.
func (o *Operator) ForgetNode(ctx context.Context, id mq.NodeID) error {
	c, err := o.Catalog.Current(ctx)
	if err != nil {
		return err
	}
	results, err := proposeAudited(ctx, o.Catalog, c.View().ForgetNode(id)...)
	for _, r := range results {
		err = errors.Join(err, r.Error())
	}
	return err
}

// SetReplicaCount sets the number of replicas of every group. The caller checks that the cluster can place them.
func (o *Operator) SetReplicaCount(ctx context.Context, count int) error {
	results, err := proposeAudited(ctx, o.Catalog, meta.SetReplicaCount(count))
	if err != nil {
		return err
	}
	return results[0].Error()
}

// SetMaintenance starts or ends the maintenance mode of any node. The node then applies the change itself.
// Node IDs are never reused, so a concurrent removal cannot redirect the change to another node.
func (o *Operator) SetMaintenance(ctx context.Context, name string, on bool) error {
	c, err := o.Catalog.Current(ctx)
	if err != nil {
		return err
	}
	nodes := slices.DeleteFunc(c.View().Nodes(), func(n *meta.Node) bool { return n.Name != name })
	if len(nodes) == 0 {
		return mq.Errorf(mq.NotFound, "there is no node '%s'", name)
	}
	if len(nodes) > 1 {
		return mq.Errorf(mq.PreconditionFailed, "%d nodes have the name '%s': run 'warren ctl drain' or 'warren ctl revive' on the node itself", len(nodes), name)
	}
	ops := meta.EndMaintenance(nodes[0].ID)
	if on {
		ops = []meta.Op{meta.BeginMaintenance(nodes[0].ID)}
	}
	results, err := o.Catalog.ProposeOnce(ctx, ops...)
	for _, r := range results {
		err = errors.Join(err, r.Error())
	}
	return err
}

// CheckDeclaration validates a new queue or exchange before it is declared. An unsupported feature, such as a
// plugin's exchange type, yields mq.NotImplemented.
func (o *Operator) CheckDeclaration(vhost string, op mq.Op) error {
	switch op := op.(type) {
	case mq.QueueDeclare:
		return firstError(checkName("queue", op.Name), checkQueueName(op.Name, op.Restored), arguments.CheckQueue(vhost, op.Name, arguments.ToCheck(op)),
			arguments.CheckStreamProperties(vhost, op))
	case mq.ExchangeDeclare:
		x := meta.Exchange{VHost: vhost, Name: op.Name, Type: op.Type, Args: op.Args}
		typeErr := arguments.CheckExchangeType(op.Type)
		if typeErr != nil && strings.HasPrefix(op.Type, "x-") {
			typeErr = mq.Errorf(mq.NotImplemented, "exchange type '%s' is not supported", op.Type)
		}
		return firstError(checkName("exchange", op.Name), checkReserved("exchange", op.Name), typeErr, arguments.CheckExchange(&x))
	}
	return nil
}

// CheckBinding validates a binding from x, whose ends need not exist yet. q is its destination, or nil if
// that is an exchange.
func (o *Operator) CheckBinding(x *meta.Exchange, b *meta.Binding, q *meta.Queue) error {
	if b.ToExchange && b.Destination == "" {
		return checkNotDefault(b.Destination)
	}
	return arguments.CheckBinding(x, b, q)
}

// checkAdministration validates the fields that the state machine does not.
func checkAdministration(op meta.Op) error {
	switch op := op.(type) {
	case meta.UserPut:
		return firstError(checkName("user", op.Name), checkTags(op.Tags))
	case meta.UserAdd:
		return firstError(checkName("user", op.Name), checkTags(op.Tags))
	case meta.UserTags:
		return checkTags(op.Tags)
	case meta.VHostPut:
		return firstError(checkName("vhost", op.Name), checkTags(op.Tags))
	case meta.PermissionSet:
		return firstError(arguments.CheckPattern(op.Configure), arguments.CheckPattern(op.Write), arguments.CheckPattern(op.Read))
	case meta.TopicPermissionSet:
		return firstError(arguments.CheckPattern(op.Write), arguments.CheckPattern(op.Read))
	case meta.PolicySet:
		return arguments.CheckPolicy(&op.Policy)
	case meta.UserPassword, meta.PasswordRotate, meta.OldPasswordPut, meta.UserDelete, meta.VHostDelete, meta.PermissionClear, meta.TopicPermissionClear,
		meta.PolicyClear, meta.ParameterClear, meta.TracingSet, meta.QueueDelete:
		return nil
	case meta.ParameterSet:
		return checkParameter(op.Parameter)
	case meta.ParameterSwap:
		return checkParameter(op.Parameter)
	case meta.SettingPut:
		return firstError(checkSetting(op.Name), checkSettingValue(op.Value))
	case meta.SettingDelete:
		return checkSetting(op.Name)
	}
	return fmt.Errorf("%T is not for operators", op)
}

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

func checkName(kind, name string) error {
	if name == "" {
		return mq.Errorf(mq.PreconditionFailed, "%s cannot be an empty string", kind)
	}
	if len(name) > maxNameBytes { // the state machine refuses it too, but only after an import has begun
		return mq.Errorf(mq.PreconditionFailed, "%s name of %d bytes is longer than %d", kind, len(name), maxNameBytes)
	}
	return nil
}

func checkTags(tags []string) error {
	if len(tags) > maxTags {
		return mq.Errorf(mq.PreconditionFailed, "%d tags, the limit is %d", len(tags), maxTags)
	}
	for _, t := range tags {
		if t == "" || len(t) > maxTagBytes {
			return mq.Errorf(mq.PreconditionFailed, "a tag has %d bytes, it must have 1 to %d", len(t), maxTagBytes)
		}
	}
	return nil
}

// DeleteQueueAs deletes any queue for an operator, and returns its number of ready messages. Deleting a
// missing queue succeeds.
func (o *Operator) DeleteQueueAs(ctx context.Context, operator string, q *meta.Queue, ifUnused, ifEmpty bool) (uint32, error) {
	t := New(o.Catalog, o.Queues, o.Placement, Identity{User: mq.User{Name: operator}, VHost: q.VHost, Incarnation: func() mq.IncarnationID { return 0 }}, nil)
	r, err := t.deleteQueue(ctx, q, mq.QueueDelete{Name: q.Name, IfUnused: ifUnused, IfEmpty: ifEmpty})
	return r.Messages, err
}

// PurgeQueue drops the ready messages of any queue for an operator.
func (o *Operator) PurgeQueue(ctx context.Context, q *meta.Queue) (uint32, error) {
	n, err := o.Queues.Purge(ctx, q)
	if err == nil {
		auditQueueAction(ctx, o.Catalog, "queue.purge", q)
	}
	return n, err
}

// checkSetting restricts operators to limits, global parameters, the session key and logouts,
// restore marks, the acceptance of restored disks, the hold on the feature level and the retention of the trash.
func checkSetting(name string) error {
	_, global := meta.GlobalParameterName(name)
	isMark := meta.IsRestoringSetting(name) || meta.IsRecoverySetting(name) || acceptance.IsSetting(name)
	isNamed := meta.IsSessionSetting(name) || name == meta.LevelHoldSetting || name == meta.TrashRetentionSetting
	if !global && !meta.IsLimitsSetting(name) && !isMark && !isNamed {
		return fmt.Errorf("setting '%s' is internal and cannot be changed", name)
	}
	if len(name) > maxSettingNameBytes {
		return mq.Errorf(mq.PreconditionFailed, "the name has %d bytes, the limit is %d", len(name), maxSettingNameBytes)
	}
	return nil
}

func checkSettingValue(value string) error {
	if len(value) > maxSettingBytes {
		return mq.Errorf(mq.PreconditionFailed, "the value has %d bytes, the limit is %d", len(value), maxSettingBytes)
	}
	return nil
}

// checkParameter checks the sizes of a parameter. Its component checks the value.
func checkParameter(p meta.Parameter) error {
	return firstError(checkName("component", p.Component), checkName("parameter", p.Name), checkSettingValue(p.Value))
}

// DeclareAs creates a queue, exchange or binding for an operator, without permission checks. As in RabbitMQ's
// import of definitions, an existing queue or exchange is left unchanged even if op differs.
func (o *Operator) DeclareAs(ctx context.Context, operator, vhost string, op mq.Op) error {
	identity := Identity{User: mq.User{Name: operator}, VHost: vhost, Incarnation: o.Incarnation}
	c, err := o.Catalog.Leased(ctx)
	if err != nil {
		return err
	}
	v := c.View()
	if v.VHost(vhost) == nil {
		return meta.NoVHost(vhost)
	}
	t := New(o.Catalog, o.Queues, o.Placement, identity, nil)
	t.access.unrestricted, t.batcher = true, &o.declarations
	switch op := op.(type) {
	case mq.QueueDeclare:
		if q := v.Queue(vhost, op.Name); q != nil {
			return o.Catalog.AwaitVisible(ctx, q.ExistsSince())
		}
		t.restoring = op.Restored
	case mq.ExchangeDeclare:
		if x := v.Exchange(vhost, op.Name); x != nil {
			return o.Catalog.AwaitVisible(ctx, x.ChangedAt())
		}
	}
	_, err = t.change(ctx, c, op)
	return err
}
