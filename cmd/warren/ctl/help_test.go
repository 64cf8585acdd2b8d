package ctl

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"warren/management/command"
)

func TestEveryCommandIsDocumented(t *testing.T) {
	for _, c := range Commands() {
		if !slices.Contains(command.Groups(), c.Group) {
			t.Errorf("%s has no group", c.Name)
		}
		if takesArgs := c.NumArgs.Max != 0; takesArgs != (c.Args != "") || takesArgs && len(c.Examples) == 0 {
			t.Errorf("%s takes %+v arguments, but has the usage %q and %d examples", c.Name, c.NumArgs, c.Args, len(c.Examples))
		}
		for _, o := range c.Options {
			if _, isSwitch := o.Default.(bool); isSwitch != (o.Value == "") {
				t.Errorf("%s --%s has the placeholder %q", c.Name, o.Name, o.Value)
			}
		}
		for _, s := range Describe("warren ctl", &c).Sections {
			seen := map[string]bool{}
			for _, term := range s.Terms {
				if term.Help == "" || seen[term.Name] {
					t.Errorf("%s: %s has no description, or is listed twice", c.Name, term.Name)
				}
				seen[term.Name] = true
			}
		}
	}
}

func TestExamplesParse(t *testing.T) {
	redirection := regexp.MustCompile(` [<>] \S+$`)
	for _, c := range Commands() {
		for _, example := range c.Examples {
			flags := allFlags()
			err := flags.Parse(splitWords(redirection.ReplaceAllString(example, "")))
			name, args := CutName(flags.Args())
			if err != nil || name != c.Name {
				t.Errorf("example %q does not parse as %s: %v", example, c.Name, err)
				continue
			}
			input := ""
			if strings.Contains(example, " < ") {
				input = "secret\n"
			}
			r := parser{command: &c, flags: flags, args: args}
			if err := r.validate(t.Context(), strings.NewReader(input)); err != nil {
				t.Errorf("%s: %v", example, err)
			}
		}
	}
}

func TestHelpShowsGroupsColumnsKeysAndExamples(t *testing.T) {
	for args, wanted := range map[string][]string{
		"help":                 {"\nHealth checks:\n\n  ping ", "\nUsers and permissions:\n"},
		"help list_queues":     {"Queue name (default)\n", "\n  messages_ready ", "\n  slave_pids "},
		"help set_policy":      {"\n  max-length ", "\n  --priority <n> ", "\n  rabbitmqctl set_policy --apply-to queues"},
		"help list_queue":      {"Did you mean 'list_queues'?"},
		"standby --help":       {"\n  follow ", "\n  handover "},
		"help standby promote": {"\n  --force "},
	} {
		out, exit, _ := runCtl(t, "", splitWords(args)...)
		for _, want := range wanted {
			if exit != 0 || !strings.Contains(out, want) {
				t.Errorf("%s exits with %d, or lacks %q:\n%s", args, exit, want, out)
			}
		}
	}
}

func TestHelpDoesNotShowThePassword(t *testing.T) {
	t.Setenv("WARREN_PASSWORD", "from-the-environment")
	if out, _, _ := runCtl(t, "", "help"); strings.Contains(out, "from-the-environment") {
		t.Error(out)
	}
}
