package compat

import (
	"context"
	"slices"
	"strings"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
)

// featureCommands returns the commands for feature flags and deprecated features.
func featureCommands() []command.Command {
	return []command.Command{
		{
			Name: "list_feature_flags", Group: command.GroupCompat, Args: "[<column> ...]",
			Help: "List RabbitMQ's feature flags",
			Details: "All flags of RabbitMQ 4.3 are reported as enabled. " +
				"Warren's own features need no flags: they are enabled automatically once every node has been upgraded.",
			Examples: []string{"list_feature_flags name stability"},
			NumArgs:  argCount(0, -1),
			Columns:  []command.Term{{Name: "name", Help: "Flag name"}, {Name: "state", Help: "Always enabled"}},
			Optional: []command.Term{{Name: "stability", Help: "Always required"}, {Name: "provided_by", Help: "Always warren"}},
			Empty:    []string{"desc", "doc_url"},
			Banner:   func(*command.Line) string { return "Listing feature flags ..." },
			Local:    listFlags,
		},
		{
			Name: "enable_feature_flag", Group: command.GroupCompat, Args: "<name> | all",
			Help:     "Do nothing: all feature flags are reported as enabled",
			Details:  "The command fails if RabbitMQ 4.3 has no flag of that name.",
			Examples: []string{"enable_feature_flag all"},
			NumArgs:  argCount(1, 1),
			Options: []command.Option{
				{Name: "opt-in", Default: false, Help: "Accepted for compatibility"},
				{Name: "experimental", Default: false, Help: "Accepted for compatibility"},
			},
			Local: enableFlag,
		},
		{
			Name: "list_deprecated_features", Group: command.GroupCompat, Args: "[<column> ...]",
			Help:     "List the features that RabbitMQ has deprecated",
			Examples: []string{"list_deprecated_features --used name"},
			NumArgs:  argCount(0, -1),
			Options:  []command.Option{{Name: "used", Default: false, Help: "List only features that policies or queues use"}},
			Columns: []command.Term{
				{Name: "name", Help: "Feature name"},
				{Name: "deprecation_phase", Help: "Stage of the deprecation"},
				{Name: "state", Help: "Whether the feature is permitted"},
			},
			Optional: []command.Term{{Name: "provided_by", Help: "Always warren"}},
			Empty:    []string{"desc", "doc_url"},
			Banner:   func(*command.Line) string { return "Listing deprecated features ..." },
			Local:    listDeprecated,
		},
		{
			Name: "check_if_any_deprecated_features_are_used", Group: command.GroupCompat,
			Help:    "Check that no deprecated feature is in use",
			Details: "The check fails if a policy has ha- keys, or if a queue is transient and not exclusive. Global QoS is not detected.",
			Local:   checkDeprecated,
		},
	}
}

func listFlags(ctx context.Context, l *command.Line) error {
	if _, err := l.FetchNodeStatus(ctx); err != nil {
		return err
	}
	var rows []api.Row
	for _, name := range api.FeatureFlags() {
		rows = append(rows, api.Row{"name": name, "state": "enabled", "stability": "required", "provided_by": "warren"})
	}
	l.ShowRows(rows)
	return nil
}

func enableFlag(ctx context.Context, l *command.Line) error {
	s, err := l.FetchNodeStatus(ctx)
	if err != nil {
		return err
	}
	if name := l.Args[0]; name != "all" && !slices.Contains(api.FeatureFlags(), name) {
		return client.Fail(api.ExitUsage, "This feature flag is not supported by node %s", s.Node)
	}
	l.Print.Summaryf("Nothing to do: all feature flags are enabled. Warren enables its own new features after every node has been upgraded.")
	return nil
}

// usedFeatures returns the names of the deprecated features that policies or queues use.
func usedFeatures(ctx context.Context, l *command.Line) (names []string, err error) {
	mirrors, err := mirroringPolicies(ctx, l, userPolicy, operatorPolicy)
	if err != nil {
		return nil, err
	}
	if len(mirrors) > 0 {
		names = append(names, "classic_queue_mirroring")
	}
	vhosts, err := l.VHosts(ctx)
	for _, vhost := range vhosts {
		queues, err := l.List(ctx, "list_queues", vhost, "durable", "exclusive")
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(queues, func(q api.Row) bool { return q["durable"] == false && q["exclusive"] == false }) {
			return append(names, "transient_nonexcl_queues"), nil
		}
	}
	return names, err
}

func listDeprecated(ctx context.Context, l *command.Line) error {
	used, err := usedFeatures(ctx, l)
	if err != nil {
		return err
	}
	var rows []api.Row
	for _, f := range api.DeprecatedFeatures() {
		if !l.Switch("used") || slices.Contains(used, f.Name) {
			rows = append(rows, api.Row{"name": f.Name, "deprecation_phase": f.Phase, "state": f.State, "provided_by": "warren"})
		}
	}
	l.ShowRows(rows)
	return nil
}

func checkDeprecated(ctx context.Context, l *command.Line) error {
	used, err := usedFeatures(ctx, l)
	if err != nil {
		return err
	}
	if len(used) > 0 {
		return client.Fail(api.ExitUnavailable, "The cluster uses features that RabbitMQ has deprecated: %s", strings.Join(used, ", "))
	}
	l.Print.Summaryf("Cluster reported no deprecated features in use")
	return nil
}
