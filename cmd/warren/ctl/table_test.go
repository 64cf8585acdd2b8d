package ctl

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
)

func TestCommandDefinitionsValid(t *testing.T) {
	names := map[string]bool{}
	options := map[string]command.Option{}
	for _, c := range Commands() {
		if names[c.Name] {
			t.Errorf("%s is defined twice", c.Name)
		}
		names[c.Name] = true
		if c.Help == "" || c.Do == nil && c.Local == nil {
			t.Errorf("%s has no help text or no implementation", c.Name)
		}
		if c.NumArgs.Max >= 0 && c.NumArgs.Min > c.NumArgs.Max || c.Password > 0 && c.Password != c.NumArgs.Max {
			t.Errorf("%s: NumArgs = %+v, want Min <= Max and any password as the last argument", c.Name, c.NumArgs)
		}
		for _, o := range c.Options { // options are parsed before the command is known
			o = command.Option{Name: o.Name, Letter: o.Letter, Default: o.Default, OneOf: o.OneOf, Repeats: o.Repeats}
			if other, known := options[o.Name]; known && other != o {
				t.Errorf("%s defines --%s differently from another command", c.Name, o.Name)
			}
			options[o.Name] = o
		}
		if !c.TakesColumns() && len(c.Optional)+len(c.Empty) > 0 {
			t.Errorf("%s has columns that cannot be selected", c.Name)
		}
	}
}

func TestDelayingCommandsAreLongRunning(t *testing.T) {
	for _, c := range Commands() {
		if c.Has("per-connection-delay") && !c.LongRunning {
			t.Errorf("%s has a delay option but is not long-running", c.Name)
		}
	}
}

func TestRabbitMQCommandsSupportedOrExplained(t *testing.T) {
	list, err := os.ReadFile("testdata/rabbitmq-commands.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(list)) {
		fields := strings.Fields(line)
		if fields[0] == "#" {
			continue
		}
		tool, name := fields[0], fields[1]
		if fields[2] == "works" {
			if findCommand(name) == nil && name != "help" && name != "autocomplete" || unavailableError(name) != nil {
				t.Errorf("%s %s is listed as supported, but is not implemented", tool, name)
			}
			continue
		}
		var cmdErr *client.Error
		err := run(t.Context(), tool, []string{"--data-dir", t.TempDir(), name, "argument"}, nil, io.Discard, io.Discard)
		if !errors.As(err, &cmdErr) || cmdErr.Exit != api.ExitUnavailable || cmdErr.Down || strings.Count(cmdErr.Text, ". ") == 0 {
			t.Errorf("%s %s returned %v, want an error that names an alternative", tool, name, err)
		}
	}
}
