package ctl

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warren/management/api"
	"warren/management/client"
)

// pluginStep is a call of rabbitmq-plugins with its exit status and standard output. V stands for the version.
type pluginStep struct {
	args string
	exit int
	want string
}

func runPluginSteps(t *testing.T, steps []pluginStep) {
	t.Helper()
	for _, s := range steps {
		var out bytes.Buffer
		cmd := Plugins("rabbitmq-plugins")
		cmd.SetOut(&out)
		cmd.SetErr(io.Discard)
		cmd.SetArgs(append([]string{}, strings.Fields(s.args)...))
		err := cmd.ExecuteContext(t.Context())
		exit := 0
		if e := (*client.Error)(nil); errors.As(err, &e) {
			exit = e.Exit
		}
		if got := strings.ReplaceAll(out.String(), api.RabbitMQVersion, "V"); exit != s.exit || got != s.want {
			t.Errorf("%s: exit %d, %q, %v", s.args, exit, got, err)
		}
	}
}

func TestPluginCommands(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("WARREN_CONFIG", filepath.Join(dir, "rabbitmq.conf"))
	runPluginSteps(t, []pluginStep{
		{"list -e mq_prometheus", 0, "[E*] rabbitmq_prometheus V\n"},
		{"enable --offline rabbitmq_auth_backend_ldap", 0, "rabbitmq_auth_backend_ldap is built in\n"},
		{"-q set rabbitmq_management rabbitmq_prometheus", 0, ""},
		{"-n rabbit disable --online rabbitmq_prometheus", 0, "rabbitmq_prometheus is built in, and keeps running\n"},
		{"list -E -m", 0, "rabbitmq_management\n"},
		{"list -e -m", 0, "rabbitmq_management\nrabbitmq_management_agent\nrabbitmq_web_dispatch\n"},
		{"list mq_prometheus|timestamp", 0, "[  ] rabbitmq_message_timestamp V\n[ *] rabbitmq_prometheus        V\n"},
		{"list -E --formatter json", 0, `{"format":"normal","plugins":[{"enabled":"enabled","name":"rabbitmq_management","running":true,"version":"V","running_version":"V"}],"status":"running"}` + "\n"},
		{"is_enabled rabbitmq_web_dispatch", 0, "Plugin rabbitmq_web_dispatch is enabled\n"},
		{"is_enabled rabbitmq_management rabbitmq_prometheus", 69, ""},
		{"enable rabbitmq_prometheus rabbitmq_top", 70, ""},
		{"enable --offline rabbitmq_trust_store", 70, ""},
		{"enable --offline rabbitmq_top rabbitmq_tracing", 0, ""},
		{"is_enabled rabbitmq_top", 69, ""},
		{"disable rabbitmq_tracing", 0, ""},
		{"", 64, ""}, {"dig", 64, ""}, {"enable", 64, ""}, {"list (", 64, ""},
	})
	if b, err := os.ReadFile(filepath.Join(dir, "enabled_plugins")); string(b) != "[rabbitmq_management,rabbitmq_top].\n" {
		t.Errorf("enabled_plugins = %q, %v", b, err)
	}
}

func TestUnwritablePluginFile(t *testing.T) {
	t.Setenv("RABBITMQ_ENABLED_PLUGINS_FILE", filepath.Join(t.TempDir(), "missing", "plugins"))
	runPluginSteps(t, []pluginStep{
		{"-q disable rabbitmq_prometheus", 0, ""},
		{"enable rabbitmq_message_timestamp", 70, ""},
	})
}

func TestWebSTOMPEnablesSTOMP(t *testing.T) {
	t.Setenv("WARREN_CONFIG", filepath.Join(t.TempDir(), "rabbitmq.conf"))
	runPluginSteps(t, []pluginStep{
		{"is_enabled rabbitmq_stomp", 69, ""},
		{"enable rabbitmq_web_stomp", 0, "rabbitmq_web_stomp: the change takes effect when the node restarts\n"},
		{"list stomp", 0, "[e*] rabbitmq_stomp     V\n[E*] rabbitmq_web_stomp V\n"},
	})
}

func TestShovelsAndFederationAreBuiltIn(t *testing.T) {
	t.Setenv("WARREN_CONFIG", filepath.Join(t.TempDir(), "rabbitmq.conf"))
	runPluginSteps(t, []pluginStep{
		{"-q set rabbitmq_shovel_management rabbitmq_federation_management", 0, ""},
		{"list -e -m shovel|federation", 0, "rabbitmq_exchange_federation\nrabbitmq_federation\nrabbitmq_federation_common\nrabbitmq_federation_management\n" +
			"rabbitmq_queue_federation\nrabbitmq_shovel\nrabbitmq_shovel_management\n"},
	})
}
