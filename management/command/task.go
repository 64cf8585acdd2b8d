package command

import (
	"cmp"
	"context"
	"encoding/json"
	"strconv"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
	"warren/management/diagnosis"
	"warren/management/role"
	"warren/management/timeline"
	"warren/mq"
)

// Node holds the services of a node that commands use. Each interface is declared beside its commands,
// and is safe for concurrent use.
type Node struct {
	Metadata     Metadata
	Status       Status
	Logins       Logins
	Queues       Queues
	History      History
	Messages     Messages
	Tails        Tails
	Moves        Mover
	Trash        Trash
	Links        api.Links
	Streams      api.Streams
	MQTT         api.MQTT
	Clients      Clients
	Explainer    Explainer
	Members      Members
	Maintenance  Maintenance
	Resetter     Resetter
	Standby      Standby
	Alarms       Alarms
	Process      Process
	Doctor       *diagnosis.Doctor
	Timeline     *timeline.Service
	QueueChanger QueueChanger
	// ConsumerGroups queries the leaders of the streams.
	ConsumerGroups ConsumerGroups
	// Refusals returns the refusals of all nodes that respond, the latest first.
	Refusals func(context.Context) []api.Refusal
}

// Metadata reads and changes the cluster's metadata.
type Metadata interface {
	definitions.Cluster
	// Administer checks an operator's change and commits it; when it returns,
	// every live node has applied it. A refusal is an mq.Error.
	Administer(ctx context.Context, op meta.Op) (changed bool, err error)
	// SetMaintenance starts or ends the maintenance mode of the named node. It does not wait until the node is drained.
	SetMaintenance(ctx context.Context, node string, on bool) error
}

// task is one request, with its operator, the metadata and the cluster's status. A command that needs
// another service is a method of the task type of its subject, such as queueTask.
type task struct {
	*api.Request
	operator *mq.User
	view     role.View // filtered for the operator
	metadata Metadata
	status   Status
	sendRows func([]api.Row) // may be nil
	removal  Removal         // set for a command with permanentOption
}

// now returns the cluster's time.
func (t *task) now() time.Time { return t.metadata.Clock().Now() }

// batchRows is the number of rows of a list that are in memory at a time.
const batchRows = 500

// addRow appends a complete row to a list of any length.
func (t *task) addRow(r *api.Reply, row api.Row) {
	if t.sendRows != nil && len(r.Rows) >= batchRows {
		t.sendRows(r.Rows)
		r.Rows = nil
	}
	r.Rows = append(r.Rows, row)
}

func (*task) Bind(t *task, _ *Node) *task { return t }

// action is the node's part of a command.
type action func(context.Context, *task, *Node) (api.Reply, error)

// newAction wraps a method of a task type as an action. The type's Bind selects the services that it uses.
// The method runs only if all preconditions hold.
func newAction[T interface{ Bind(*task, *Node) T }](method func(T, context.Context) (api.Reply, error), preconditions ...func(*task) error) action {
	return func(ctx context.Context, t *task, n *Node) (api.Reply, error) {
		for _, check := range preconditions {
			if err := check(t); err != nil {
				return api.Reply{}, err
			}
		}
		var zero T
		return method(zero.Bind(t, n), ctx)
	}
}

// Execute runs a command's action on a node. The operator must be authorized for it.
func (c *Command) Execute(ctx context.Context, node *Node, operator *mq.User, req *api.Request) (api.Reply, error) {
	return c.Stream(ctx, node, operator, req, nil)
}

// Stream is like Execute, but passes the rows of a long list to send, in batches. The Reply has the rest.
func (c *Command) Stream(ctx context.Context, node *Node, operator *mq.User, req *api.Request, send func([]api.Row)) (api.Reply, error) {
	visibility := &role.Visibility{View: node.Metadata.View(), User: operator, MayUse: node.Explainer.MayUse, ContextErr: ctx.Err}
	t := &task{Request: req, operator: operator, view: visibility.FilteredView(), metadata: node.Metadata, status: node.Status, sendRows: send}
	if err := t.requirePrimary(); err != nil && c.changesQueues() {
		return api.Reply{}, err
	}
	if c.Has("permanent") {
		var err error
		if ctx, err = t.beginRemoval(ctx, c); err != nil {
			return api.Reply{}, err
		}
	}

	r, err := c.Do(ctx, t, node)
	return r, cmp.Or(err, visibility.Err())
}

// Authorized reports whether an operator may run a command. The action may make further checks.
func (c *Command) Authorized(v *meta.View, operator *mq.User, req *api.Request) bool {
	if operator.Has("administrator") || req.Options["global"] != "" {
		return operator.Has("administrator")
	}
	if c.AnyVHost && req.VHost == "" {
		return role.HasManagementAccess(operator)
	}

	switch c.AllowedTo {
	case VHostAdministrators:
		return role.Administers(v, operator, req.VHost)
	case VHostUsers:
		return role.CanAccessVHost(v, operator, req.VHost)
	case Monitors:
		return operator.Has("monitoring")
	}
	return false
}

// Accepts reports whether the node accepts that number of arguments.
func (c *Command) Accepts(args int) bool {
	want := c.NumArgs
	if c.NumSentArgs != nil {
		want = *c.NumSentArgs
	}
	if want.Max < 0 {
		want.Max = argsMax
	}
	return want.Min <= args && args <= want.Max
}

// arg returns argument i, or "" if it was not given.
func (t *task) arg(i int) string {
	if i < len(t.Args) {
		return t.Args[i]
	}
	return ""
}

// commitRemoval deletes a policy, limit or parameter. If the object does not exist, the error is
// rabbitmqctl's message followed by description.
func (t *task) commitRemoval(ctx context.Context, op meta.Op, description string) (api.Reply, error) {
	existed, err := t.metadata.Administer(ctx, op)
	if err == nil && !existed {
		err = api.Refused(api.ExitUnavailable, "Parameter does not exist: %s", description)
	}
	return api.Reply{}, err
}

// commitChange commits one metadata change, and returns an empty reply.
func (t *task) commitChange(ctx context.Context, op meta.Op) (api.Reply, error) {
	_, err := t.metadata.Administer(ctx, op)
	return api.Reply{}, err
}

// intOption returns a non-negative integer option, or 0 if it was not given.
func (t *task) intOption(option string) (int, error) {
	text := t.Options[option]
	if text == "" {
		return 0, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 {
		return 0, api.Refused(api.ExitUsage, "--%s must be a non-negative integer", option)
	}
	return n, nil
}

// repeatedOption returns the values of an option that Repeats.
func (t *task) repeatedOption(option string) (values []string, err error) {
	if text := t.Options[option]; text != "" && json.Unmarshal([]byte(text), &values) != nil {
		return nil, api.Refused(api.ExitUsage, "--%s must be sent as a JSON array of texts", option)
	}
	return values, nil
}
