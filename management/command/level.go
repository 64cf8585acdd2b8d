package command

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/command/output"
)

func levelCommands() []Command {
	return []Command{
		{
			Name: "hold_feature_level", Group: GroupCluster,
			Help:     "Keep the feature level from rising, so that an upgrade can be undone",
			Details:  "Run it before you upgrade the last node. The hold lasts until release_feature_level.",
			Examples: []string{"hold_feature_level"},
			Do:       newAction(func(t *task, ctx context.Context) (api.Reply, error) { return t.commitChange(ctx, meta.HoldLevel()) }),
			Banner:   bannerf("Holding the feature level"),
		},
		{
			Name: "release_feature_level", Group: GroupCluster,
			Help: "Let the feature level rise, which makes an upgrade final",
			Details: "The level rises as soon as all nodes support a higher one. The command also overrides the key hold_feature_level, " +
				"up to the level of the node that runs it.",
			Examples: []string{"release_feature_level"},
			Do: newAction(func(t *task, ctx context.Context) (api.Reply, error) {
				return t.commitChange(ctx, meta.ReleaseLevel(meta.LevelNewest))
			}),
			Banner: bannerf("Releasing the feature level"),
		},
	}
}

// memberVersions returns the versions of the running nodes, by name.
func memberVersions(st *api.Status) map[string]any {
	versions := map[string]any{}
	for _, m := range st.Members {
		if m.Alive {
			versions[m.Name] = map[string]any{
				"rabbitmq_version": api.RabbitMQVersion, "warren_version": m.Version, "supported_feature_level": m.Level, "description": m.Build(),
			}
		}
	}
	return versions
}

// formatVersions returns the section Versions of cluster_status.
func formatVersions(row api.Row) string {
	versions, _ := row["versions"].(map[string]any)
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(versions)) {
		version, _ := versions[name].(map[string]any)
		fmt.Fprintf(&b, "%s: %s\n", output.Cell(name), output.Cell(version["description"]))
	}
	b.WriteString("\nFeature level of the cluster: " + output.Cell(row["feature_level"]))
	if row["feature_level_held"] == true {
		b.WriteString(" (a higher one needs release_feature_level)")
	}
	return b.String() + "\n"
}
