package main

import (
	"bytes"
	"strings"
	"testing"
)

func run(t *testing.T, args ...string) (string, error) {
	t.Helper()
	var out bytes.Buffer
	c := rootCommand()
	c.SetOut(&out)
	c.SetErr(&out)
	c.SetArgs(args)
	err := c.ExecuteContext(t.Context())
	return out.String(), err
}

func TestVersionAndHelp(t *testing.T) {
	for _, arg := range []string{"version", "--version", "-v"} {
		if got, err := run(t, arg); err != nil || !strings.HasPrefix(got, "warren 0.") || !strings.Contains(got, ", feature level ") {
			t.Errorf("%s = %q, %v", arg, got, err)
		}
	}
	for _, args := range [][]string{{"--help"}, {"server", "--help"}, {"up", "--help"}, {"ctl", "--help"}, {"restore", "--help"}, {"bench", "--help"}} {
		if got, err := run(t, args...); err != nil || !strings.Contains(got, "Usage:") {
			t.Errorf("%q = %q, %v", args, got, err)
		}
	}
	if _, err := run(t, "serve"); err == nil || !strings.Contains(err.Error(), "server") {
		t.Errorf("error for a typo = %v, want a suggestion", err)
	}
}

func TestHelpBeginsWithTheProtocols(t *testing.T) {
	help, err := run(t, "--help")
	if err != nil {
		t.Fatal(err)
	}
	first, _, _ := strings.Cut(help, "\n\n")
	for _, protocol := range []string{"AMQP 0-9-1", "AMQP 1.0", "MQTT", "STOMP", "stream protocol"} {
		if !strings.Contains(first, protocol) {
			t.Errorf("the first paragraph lacks %s:\n%s", protocol, first)
		}
	}
}

func TestRabbitMQCommandNames(t *testing.T) {
	for _, path := range []string{"/usr/sbin/rabbitmqctl", "rabbitmq-diagnostics", "rabbitmq-streams", "rabbitmq-queues.exe", "rabbitmq-plugins.exe"} {
		if got := commandFor(path); got.Name() == "warren" {
			t.Errorf("commandFor(%q) returned the root command", path)
		}
	}
}

func TestUnknownCommandHint(t *testing.T) {
	for line, want := range map[string]string{
		"status":                `Did you mean "warren ctl status"?`,
		"list_queues -p shop":   `Did you mean "warren ctl list_queues"?`,
		"check_running":         `Did you mean "warren ctl check_running"?`,
		"join_cluster rabbit@a": `Did you mean "warren ctl join_cluster"?`,
		"list-queue":            `Did you mean "warren ctl list_queues"?`,
		"serve":                 `Did you mean "warren server"?`,
		"sevrer --check":        `Did you mean "warren server"?`,
		"clt status":            `Did you mean "warren ctl"?`,
		"start":                 `Did you mean "warren server"?`,
		"xyzzy":                 `Run "warren --help"`,
		"ls":                    `Run "warren --help"`,
		"service strat":         `Did you mean "warren service start"?`,
		"service xyzzy":         `Run "warren service --help"`,
		"completion zhs":        `Did you mean "warren completion zsh"?`,
		"up --node 3":           `Run "warren up --help"`,
	} {
		if _, err := run(t, strings.Fields(line)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("warren %s: got %v, want an error with %q", line, err, want)
		}
	}
}

func TestParentCommandPrintsHelp(t *testing.T) {
	for line, want := range map[string]string{"": "\n  completion ", "service": "\n  install ", "completion": "\n  fish "} {
		if got, err := run(t, append([]string{}, strings.Fields(line)...)...); err != nil || !strings.Contains(got, want) {
			t.Errorf("warren %s: got %q, %v, want %q", line, got, err, want)
		}
	}
}

func TestCompletionScripts(t *testing.T) {
	for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
		if got, err := run(t, "completion", shell); err != nil || !strings.Contains(got, shell+" completion") {
			t.Errorf("%s: got %.100q, %v", shell, got, err)
		}
	}
}
