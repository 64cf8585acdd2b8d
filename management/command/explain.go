package command

import (
	"context"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// Explainer evaluates routing, permissions and policies without side effects.
type Explainer interface {
	// Path returns the route that a message would take from an exchange; more is true if steps are omitted.
	Path(vhost, exchange, key string, headers mq.Table) (steps []api.Step, more bool, err error)
	// Rights returns a user's permissions for the exchange or queue with the given name, and for a routing
	// key on that exchange. The result is empty if the user has no access to the vhost.
	Rights(user, vhost, name, key string) []api.Right
	// MayUse returns a predicate for the queues and exchanges of a vhost that a user may configure, write or
	// read. The predicate may query an authentication backend, and is not safe for concurrent use.
	MayUse(user mq.User, vhost string) func(kind, name string) bool
	// Forecast returns what would happen to the messages of some queues of v if they had the proposed records. It
	// omits the queues whose leader does not respond.
	Forecast(ctx context.Context, v *meta.View, proposed []*meta.Queue) map[mq.QueueID]api.Forecast
}

// explainTask runs the commands that explain routing, permissions and refusals.
type explainTask struct {
	*task
	explainer Explainer
	refusals  func(context.Context) []api.Refusal
}

func (explainTask) Bind(t *task, n *Node) explainTask { return explainTask{t, n.Explainer, n.Refusals} }

// explainCommands returns the commands that preview routing, permissions and policies.
func explainCommands() []Command {
	return []Command{
		{
			Name: "trace_route", Group: GroupDiagnostics, Args: "<exchange> <routing-key>",
			Help:     "Show how a message would be routed, without publishing it",
			Examples: []string{`trace_route --headers '{"region": "eu"}' orders new.order`},
			NumArgs:  Count{2, 2},
			Options:  []Option{{Name: "headers", Value: "<json>", Help: "Message headers, as a JSON object"}},
			Do:       newAction(explainTask.traceRoute, requireVHost),
			Columns: []Term{
				{"exchange", "Exchange that the message reaches"},
				{"type", "Exchange type"},
				{"why", "Reason for this routing step, such as binding, alternate-exchange or no-match"},
				{"routing_key", "Routing key of the step"},
				{"destination", "Queue or exchange that receives the message"},
				{"destination_type", "queue or exchange"},
			},
			Banner: bannerf(`Tracing a message from exchange "%s" with routing key "%s" in vhost "%s" ...`, bannerArg(0), bannerArg(1), vhostName),
		},
		{
			Name: "explain_access", Group: GroupUsers, Args: "<username> <name> [<routing-key>]",
			Help:     "Show a user's permissions on a queue or exchange",
			Details:  "<name> is the name of the queue or exchange. With <routing-key>, topic permissions are checked too.",
			Examples: []string{"explain_access app orders"},
			NumArgs:  Count{2, 3},
			Do:       newAction(explainTask.explainAccess, requireVHost),
			Columns: []Term{
				{"does", "Permission: configure, write or read; write-key and read-key are the topic permissions"},
				{"granted", "Whether the user has the permission"},
				{"pattern", "Regular expression that grants or denies it"},
			},
			Banner: bannerf(`Checking the permissions of user "%s" on "%s" in vhost "%s" ...`, bannerArg(0), bannerArg(1), vhostName),
		},
		{
			Name: "preview_policy", Group: GroupPolicies, Args: "<name> <pattern> <definition>",
			Help:     "Show the changes that set_policy would make, without applying them",
			Details:  "The command also counts the messages that the policy would remove. A new message-ttl applies only to later messages.",
			Examples: []string{`preview_policy lengths '^logs\.' '{"max-length": 100000}'`},
			NumArgs:  Count{3, 3},
			Options:  append(policyOptions(), Option{Name: "operator", Default: false, Help: "Preview set_operator_policy"}),
			Do:       newAction(explainTask.previewPolicy),
			Columns:  policyPreviewColumns(),
			Banner:   bannerf(`Previewing policy "%s" `+policyBannerSuffix, bannerArg(0), bannerArg(1), bannerArg(2), priorityOption, vhostName),
		},
		{
			Name: "preview_clear_policy", Group: GroupPolicies, Args: "<name>",
			Help:     "Show the changes that clear_policy would make, without applying them",
			Details:  "A policy with a lower priority may then apply. The command counts the messages that its limits would remove.",
			Examples: []string{"preview_clear_policy lengths"},
			NumArgs:  Count{1, 1},
			Options:  []Option{{Name: "operator", Default: false, Help: "Preview clear_operator_policy"}},
			Do:       newAction(explainTask.previewClearPolicy, requireVHost),
			Columns:  policyPreviewColumns(),
			Banner:   bannerf(`Previewing the removal of policy "%s" on vhost "%s" ...`, bannerArg(0), vhostName),
		},
	}
}

// historyCommands returns the commands that list past changes and refusals.
func historyCommands() []Command {
	return []Command{
		{
			Name: "list_changes", Group: GroupDiagnostics,
			Help: "List recent changes to definitions and who made them, newest first",
			Do:   newAction(explainTask.listChanges),
			Columns: []Term{
				{"time", "Time of the change, in UTC"},
				{"user", "User who made the change"},
				{"address", "Client address"},
				{"via", "Interface: amqp, amqp10, mqtt, stomp, stream, http or ctl"},
				{"action", "Operation, such as queue.declare"},
				{"vhost", "Vhost name"},
				{"name", "Name of the changed object"},
				{"detail", "Details of the change"},
				{"others", "Number of other changes made together with this one"},
			},
			Banner: bannerf("Listing changes ..."),
		},
		{
			Name: "why", Group: GroupDiagnostics, Args: "[<username>]",
			Help:     "List refused logins and operations with the reason, newest first",
			Examples: []string{"why app"},
			NumArgs:  Count{0, 1},
			Do:       newAction(explainTask.listRefusals),
			Columns: []Term{
				{"time", "Time of the latest refusal, in UTC"},
				{"user", "User name"},
				{"action", "Refused operation, such as login or queue.declare"},
				{"vhost", "Vhost name"},
				{"name", "Queue, exchange or request"},
				{"reason", "Reason for the refusal"},
				{"address", "Client address"},
				{"via", "Interface: amqp, amqp10, mqtt, stomp, stream, http or ctl"},
				{"node", "Node that refused"},
				{"times", "Number of identical refusals"},
			},
			Banner: bannerf("Listing refusals ..."),
		},
	}
}

func (t explainTask) traceRoute(context.Context) (r api.Reply, err error) {
	var headers mq.Table
	if headersJSON := t.Options["headers"]; headersJSON != "" {
		if headers, err = parseDefinition([]byte(headersJSON)); err != nil {
			return r, api.Refused(api.ExitUsage, "--headers must be a JSON object: %v", err)
		}
	}
	steps, _, err := t.explainer.Path(t.VHost, t.arg(0), t.arg(1), headers)
	for _, s := range steps {
		r.Rows = append(r.Rows, api.Row{
			"exchange": s.Exchange, "type": s.Type, "why": s.Why, "routing_key": s.RoutingKey, "destination": s.Destination, "destination_type": s.DestinationType,
		})
	}
	return r, err
}

func (t explainTask) explainAccess(context.Context) (r api.Reply, err error) {
	if t.view.User(t.arg(0)) == nil {
		return r, api.Refused(api.ExitNoUser, `User "%s" does not exist`, t.arg(0))
	}
	for _, x := range t.explainer.Rights(t.arg(0), t.VHost, t.arg(1), t.arg(2)) {
		r.Rows = append(r.Rows, api.Row{"does": x.Does, "granted": x.Granted, "pattern": x.Pattern})
	}
	return r, nil
}

func (t explainTask) listChanges(context.Context) (r api.Reply, err error) {
	for _, a := range t.view.Audits() {
		r.Rows = append(r.Rows, api.Row{
			"time": time.UnixMilli(a.TimeMs).UTC().Format(time.RFC3339), "user": a.User, "address": a.Address, "via": a.Via,
			"action": a.Action, "vhost": a.VHost, "name": a.Name, "detail": a.Detail, "others": a.Others,
		})
	}
	return r, nil
}

func (t explainTask) listRefusals(ctx context.Context) (r api.Reply, err error) {
	for _, x := range t.refusals(ctx) {
		if len(t.Args) > 0 && x.User != t.arg(0) {
			continue
		}
		r.Rows = append(r.Rows, api.Row{
			"time": time.UnixMilli(x.TimeMs).UTC().Format(time.RFC3339), "user": x.User, "action": x.Action, "vhost": x.VHost, "name": x.Name,
			"reason": x.Reason, "address": x.Address, "via": x.Via, "node": x.Node, "times": x.Times,
		})
	}
	return r, nil
}
