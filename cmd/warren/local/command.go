package local

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/spf13/cobra"
)

// DefaultDataDir is the directory of a cluster that is not temporary.
const DefaultDataDir = "warren-data"

const commandHelp = `Kill, freeze or restart nodes of a cluster that "warren up" runs, to test how an
application handles failures. Only the user who started the cluster can do so.

Each command returns when it has taken effect. "restart" and "resume" wait until
all running nodes are ready, unless too few are running to form a majority.`

const commandExamples = `  # Crash a node, look at the cluster, and bring the node back.
  warren local kill node2
  warren local status
  warren local restart node2

  # Take away the majority for ten seconds.
  warren local freeze node1 node3; sleep 10; warren local resume node1 node3`

// Command is `warren local`.
func Command() *cobra.Command {
	root := &cobra.Command{Use: "local", Short: "Show, kill, freeze or restart the nodes of a local cluster", Long: commandHelp, Example: commandExamples}
	dirFlag := root.PersistentFlags().String("data-dir", "", "the cluster's `directory` (WARREN_DATA_DIR; default "+DefaultDataDir+")")
	dir := func() string { return cmp.Or(*dirFlag, os.Getenv("WARREN_DATA_DIR"), DefaultDataDir) }
	for _, a := range actions {
		root.AddCommand(&cobra.Command{
			Use:   a.name + " NODE...",
			Short: a.help,
			RunE: func(c *cobra.Command, nodes []string) error {
				if len(nodes) == 0 {
					return fmt.Errorf("name a node, as in \"%s node1\"", c.CommandPath())
				}
				_, err := send(c.Context(), dir(), request{Action: a.name, Nodes: nodes})
				return err
			},
		})
	}
	root.AddCommand(statusCommand(dir), cleanerCommand())
	return root
}

// restartCommand returns the shell command that restarts a node of the cluster in dir, from any working directory.
func restartCommand(node, dir string) string {
	if absolute, err := filepath.Abs(dir); err == nil {
		dir = absolute
	}
	return "warren local restart " + node + " --data-dir " + quotePath(dir)
}

func quotePath(path string) string {
	switch {
	case runtime.GOOS == "windows":
		return `"` + path + `"`
	case strings.ContainsAny(path, " \t\n'\"`\\$&;|<>()[]{}*?!"):
		return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
	}
	return path
}
