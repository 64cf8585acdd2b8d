package manual

import (
	"bytes"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/spf13/cobra"

	"warren/cmd/warren/bench"
	"warren/cmd/warren/ctl"
	"warren/cmd/warren/ctl/compat"
	"warren/cmd/warren/local"
	migration "warren/cmd/warren/migrate"
	"warren/cmd/warren/pipe"
	"warren/cmd/warren/recover"
	"warren/cmd/warren/server"
	"warren/cmd/warren/service"
	"warren/cmd/warren/up"
	"warren/management/command"
)

var (
	// warrenPattern matches a call of warren at the start of a command, up to the command's end.
	warrenPattern = regexp.MustCompile(`(?m)(?:^|[|;&(*] *|\$ |-- |sudo (?:-u \w+ )?)(?:\w+=\S+ )*(?:\S*/)?warren(?:\.exe)? ((?:[^|;&#)\n\\]|\\\n)+)`)
	quotedPattern = regexp.MustCompile(`'[^'\n]*'|"[^"\n]*"`)
	flagPattern   = regexp.MustCompile(`^--[a-z][\w-]*`)
	namePattern   = regexp.MustCompile(`^[a-z][a-z0-9_-]*$`)
	makePattern   = regexp.MustCompile(`(?m)(?:^|&& )(?:\w+=\S+ )*make ([a-z][\w-]*)`)
)

// codeSnippets returns the page's code spans and the code blocks that can hold shell commands.
func (p *page) codeSnippets() (code []block) {
	for _, b := range p.blocks {
		if slices.Contains([]string{"", "sh", "console"}, b.language) {
			code = append(code, b)
		}
	}
	for _, at := range codeSpanPattern.FindAllStringIndex(p.prose, -1) {
		text := strings.ReplaceAll(strings.Trim(p.prose[at[0]:at[1]], "`"), "\n", " ")
		code = append(code, block{page: p.path, line: lineAt(p.prose, at[0]), text: text})
	}
	return code
}

// checkInvocation returns an error if the arguments of warren name a command or a flag that does not exist.
func checkInvocation(args []string) error {
	if len(args) == 0 || !namePattern.MatchString(args[0]) || slices.Contains([]string{"help", "version", "completion"}, args[0]) {
		return nil
	}
	switch args[0] {
	case "ctl":
		return checkCtl(args[1:])
	case "restore":
		return checkCtl(args)
	}
	root := &cobra.Command{Use: "warren"}
	root.AddCommand(server.Command(), service.Command(), up.Command(), local.Command(), recover.Command(), bench.Command(), pipe.Publish(), pipe.Consume(),
		migration.Command(func(c *cobra.Command) *cobra.Command { return c }))
	c, _, err := root.Find(args)
	if err != nil {
		return fmt.Errorf("warren has no command %s", args[0])
	}
	if c.CommandPath() == "warren service install" { // it passes its flags to `warren server`
		c = server.Command()
	}
	return checkFlags(args, func(flag string) bool { return c.Flag(flag[2:]) != nil })
}

func checkCtl(args []string) error {
	name := ctlCommand(args)
	if !namePattern.MatchString(strings.ReplaceAll(name, " ", "_")) || name == "help" {
		return nil
	}
	if compat.ReplacementAdvice(name) != "" { // a RabbitMQ command for which ctl suggests an alternative
		return nil
	}
	commands := ctl.Commands()
	i := slices.IndexFunc(commands, func(c command.Command) bool { return c.Name == name })
	if i < 0 {
		return fmt.Errorf("warren ctl has no command %s", name)
	}
	general := strings.FieldsFunc(fmt.Sprint(ctl.GeneralOptions()), func(r rune) bool { return r != '-' && !unicode.IsLetter(r) })
	return checkFlags(args, func(flag string) bool { return commands[i].Has(flag[2:]) || slices.Contains(general, flag) })
}

// ctlCommand returns the name that begins at the first argument that is neither a general option nor its value.
func ctlCommand(args []string) string {
	withValue := []string{"-n", "--node", "-p", "--vhost", "-t", "--timeout", "--data-dir", "--user", "--password", "--formatter"}
	for i, arg := range args {
		if arg[0] != '-' && (i == 0 || !slices.Contains(withValue, args[i-1])) {
			name, _ := ctl.CutName(args[i:])
			return name
		}
	}
	return ""
}

func checkFlags(args []string, exists func(flag string) bool) error {
	for _, arg := range args {
		if flag := flagPattern.FindString(arg); flag != "" && flag != "--help" && !exists(flag) {
			return fmt.Errorf("the command has no flag %s", flag)
		}
	}
	return nil
}

// invalidInvocations describes the calls of warren in shell code that name an unknown command or flag.
func invalidInvocations(code string) (problems []string) {
	for _, m := range warrenPattern.FindAllStringSubmatch(quotedPattern.ReplaceAllString(code, "QUOTED"), -1) {
		args := strings.Fields(strings.ReplaceAll(m[1], "\\\n", " "))
		if err := checkInvocation(args); err != nil {
			problems = append(problems, fmt.Sprintf("warren %s: %v", strings.Join(args, " "), err))
		}
	}
	return problems
}

func isADR(p *page) bool { return strings.HasPrefix(p.path, "docs/internals/adr/") }

func TestDocumentedCommandsAndFlagsExist(t *testing.T) {
	for _, p := range readPages(t, repository(t)) {
		if p.generated || isADR(p) {
			continue
		}
		for _, b := range p.codeSnippets() {
			for _, problem := range invalidInvocations(b.text) {
				t.Errorf("%s: %s", b, problem)
			}
		}
	}
}

func TestInvalidInvocations(t *testing.T) {
	for code, wantInvalid := range map[string]bool{
		"sudo warren ctl -n warren@a list_queues --formatter json | jq --raw-output": false,
		"chown warren file":                       false,
		"warren restore all.backup --dry-run":     false,
		"warren restore all.backup --dry":         true,
		"warren serve":                            true,
		"bin/warren server \\\n  --no-such-flag":  true,
		"sudo -u warren warren recover --accept":  true,
		"ls && warren ctl --quiet list_queue":     true,
		"warren ctl list_queues --keep 7 # wrong": true,
	} {
		if problems := invalidInvocations(code); (len(problems) > 0) != wantInvalid {
			t.Errorf("invalidInvocations(%q) = %q, want invalid: %t", code, problems, wantInvalid)
		}
	}
}

var makeVariantPattern = regexp.MustCompile(`\bmake ([a-z]+) (?:NAME|WORKLOAD)=([a-z0-9-]+)`)

func TestDocumentedMakeTargetsExist(t *testing.T) {
	root := repository(t)
	makefile, err := fs.ReadFile(root, "Makefile")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range readPages(t, root) {
		for _, b := range p.codeSnippets() {
			for _, m := range makePattern.FindAllStringSubmatch(b.text, -1) {
				if !bytes.Contains(makefile, []byte("\n"+m[1]+":")) {
					t.Errorf("%s: the Makefile has no target %s", b, m[1])
				}
			}
			for _, m := range makeVariantPattern.FindAllStringSubmatch(b.text, -1) {
				if m[2] != "list" && !bytes.Contains(makefile, []byte("\n"+m[1]+"."+m[2]+" =")) {
					t.Errorf("%s: the target %s has no variant %s", b, m[1], m[2])
				}
			}
		}
	}
}
