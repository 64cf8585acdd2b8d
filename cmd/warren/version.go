package main

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"warren/node"
)

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Long: `Print Warren's version, the commit and Go version that it was built from, the
platform, and the highest feature level that it supports. A feature level is a
numbered set of features. A cluster enables it once all of its nodes support it.`,
		Args: cobra.NoArgs,
		Run: func(c *cobra.Command, _ []string) {
			fmt.Fprintln(c.OutOrStdout(), versionText())
		},
	}
}

// addVersionFlag gives root, whose RunE must be set, the flag --version. Cobra's own flag needs a
// template to print this text, and executing any template makes the linker keep every exported
// method of the program.
func addVersionFlag(root *cobra.Command) {
	wantsVersion, run := root.Flags().BoolP("version", "v", false, "version for warren"), root.RunE
	root.RunE = func(c *cobra.Command, args []string) error {
		if !*wantsVersion {
			return run(c, args)
		}
		fmt.Fprintln(c.OutOrStdout(), versionText())
		return nil
	}
}

// versionText returns the version, commit (if recorded), Go version, platform and feature level.
func versionText() string {
	version := node.Version
	if commit := node.Commit(); commit != "" {
		version += " (" + commit + ")"
	}
	return fmt.Sprintf("warren %s %s %s/%s, feature level %d", version, runtime.Version(), runtime.GOOS, runtime.GOARCH, node.FeatureLevel)
}
