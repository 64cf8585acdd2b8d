package main

import (
	"io"

	"github.com/spf13/cobra"
)

const completionHelp = `Print a script that completes warren's commands and flags in a shell. Install it
as shown in the examples, then start a new shell. The .deb and .rpm packages
install the scripts for bash, zsh and fish.`

const completionExamples = `  # bash (requires the bash-completion package)
  echo 'source <(warren completion bash)' >> ~/.bashrc

  # zsh (requires compinit earlier in the file)
  echo 'source <(warren completion zsh)' >> ~/.zshrc

  # fish
  echo 'warren completion fish | source' >> ~/.config/fish/config.fish

  # PowerShell
  Add-Content $PROFILE 'warren completion powershell | Out-String | Invoke-Expression'`

// completionCommand is `warren completion`. It replaces Cobra's default command, which has a separate help page for each shell.
func completionCommand(root *cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: "completion", Short: "Print a shell completion script", Long: completionHelp, Example: completionExamples}
	for shell, write := range map[string]func(out io.Writer, descriptions bool) error{
		"bash":       root.GenBashCompletionV2,
		"zsh":        selectGenerator(root.GenZshCompletion, root.GenZshCompletionNoDesc),
		"fish":       root.GenFishCompletion,
		"powershell": selectGenerator(root.GenPowerShellCompletionWithDesc, root.GenPowerShellCompletion),
	} {
		sub := &cobra.Command{Use: shell, Short: "Print the script for " + shell, Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions}
		noDescriptions := sub.Flags().Bool("no-descriptions", false, "complete names without showing their descriptions")
		sub.RunE = func(c *cobra.Command, _ []string) error { return write(c.OutOrStdout(), !*noDescriptions) }
		c.AddCommand(sub)
	}
	return c
}

// selectGenerator combines Cobra's two generators for a shell: with and without descriptions.
func selectGenerator(withDescriptions, withoutDescriptions func(io.Writer) error) func(io.Writer, bool) error {
	return func(out io.Writer, descriptions bool) error {
		if descriptions {
			return withDescriptions(out)
		}
		return withoutDescriptions(out)
	}
}
