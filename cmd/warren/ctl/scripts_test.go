package ctl

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/management/command"
	"warren/test/harness/client"
)

// The Ansible modules of community.rabbitmq 1.6 send these command lines, and parse these output formats.
func TestAnsibleCompatibility(t *testing.T) {
	dir := t.TempDir()
	startNode(t, dir)
	for _, s := range []ctlStep{
		{"await_startup", 0, ""},
		// rabbitmq_vhost_limits reads the first line, which must exist, and also compares limits of -1.
		{"-q -p / list_vhost_limits", 0, ""},
		{`-q -p / set_vhost_limits '{"max-connections": -1, "max-queues": 3}'`, 0, ""},
		{"-q -p / list_vhost_limits", 0, `{"max-connections":-1,"max-queues":3}`},
		{"-q -p / clear_vhost_limits", 0, ""},
		// rabbitmq_user_limits decodes the whole output.
		{"-q list_user_limits --user guest", 0, "{}"},
		{`-q set_user_limits guest '{"max-channels": 5}'`, 0, ""},
		{"-q clear_user_limits guest max-connections", 0, ""},
		{"-q list_user_limits --user guest", 0, `{"max-channels":5}`},
		// rabbitmq_policy skips one line, and splits the others at tabs.
		{`-q -n rabbit set_policy -p / p '^a\.b' '{"max-length": 1}' --priority 0`, 0, ""},
		{"-q -n rabbit list_policies -p /", 0, "vhost\tname\tpattern\tapply-to\tdefinition\tpriority\n/\tp\t^a\\.b\tall\t{\"max-length\":1}\t0"},
		// rabbitmq_global_parameter decodes the second of two cells.
		{"-q -n rabbit set_global_parameter g '{\n\t\"a\": 1}'", 0, ""},
		{"-q -n rabbit list_global_parameters", 0, "name\tvalue\ng\t{\"a\":1}"},
		{"-q -n rabbit list_vhosts name tracing", 0, "name\ttracing\n/\tfalse"},
		{"-q -n rabbit list_user_topic_permissions guest --formatter json", 0, "[\n]"},
		{"-q -n rabbit enable_feature_flag quorum_queue", 0, ""},
		{"-q await_online_synchronized_mirror", 0, ""},
	} {
		s.check(t, dir)
	}
	for line, want := range map[string]string{
		"-q -p / list_vhost_limits":         "\n",
		"-q -n rabbit status":               "\nRabbitMQ version: " + api.RabbitMQVersion + "\n", // without this line, Ansible assumes the columns of RabbitMQ 3.6
		"--formatter json status -n rabbit": `"is_under_maintenance":false`,
		"list_feature_flags -q":             "\nmaintenance_mode_status\tenabled\n",
	} {
		if out, _, errText := runCtl(t, "", append(splitWords(line), "--data-dir", dir)...); !strings.Contains(out, want) {
			t.Errorf("%s lacks %q: %s%s", line, want, out, errText)
		}
	}
	t.Setenv("WARREN_USER", "guest")
	t.Setenv("WARREN_PASSWORD", "guest")
	(&ctlStep{"-q list_user_limits --user other", 67, "Error:\nUser \"other\" does not exist"}).check(t, dir)
}

func TestEvalCallsOfPuppet(t *testing.T) {
	dir := t.TempDir()
	startNode(t, dir)
	const (
		check   = "eval 'rabbit_access_control:check_user_pass_login"
		refused = `{refused,<<"app">>,"user '~ts' - invalid credentials",[<<"app">>]}`
	)
	for _, s := range []ctlStep{
		{"await_startup", 0, ""},
		{check + `(list_to_binary("guest"), list_to_binary("guest")).'`, 0, `{ok,{user,<<"guest">>,[administrator],[]}}`},
		{check + `(<<"app">>, <<"unknown user">>).'`, 0, refused},
		{`-q add_user app 'A%"), =\é'`, 0, ""},
		{check + `(list_to_binary("app"), list_to_binary("A%\"), =\\é")).'`, 0, `{ok,{user,<<"app">>,[],[]}}`},
		{check + `(list_to_binary("app"), list_to_binary("")).'`, 0, refused},
		{`eval 'rabbit_auth_backend_internal:check_user_login(<<"app">>, [{password, <<"wrong">>}]).'`, 0, refused},
		{check + `(<<"app">>, <<"x">>), rabbit:stop().'`, 69, "Error:\nWarren does not run on Erlang..."},
		{"eval 'application:get_env(rabbit, plugins_dir).'", 0, `{ok,"/usr/lib/rabbitmq/plugins"}`},
		{"eval 'application:get_env(rabbit, default_pass).'", 69, "Error:\nWarren does not run on Erlang..."},
		{"eval '{rabbit_mnesia:is_clustered(), rabbit_mnesia:node_type()}.'", 0, "{false,disc}"},
	} {
		s.check(t, dir)
	}
}

// The exit codes are those of RabbitMQ 4.3.
func TestSetupScriptCommands(t *testing.T) {
	dir := t.TempDir()
	startNode(t, dir)
	for _, s := range []ctlStep{
		{"wait " + dir + "/rabbit@host.pid", 0, ""},
		{"--erlang-cookie c -l await_online_nodes -t 60 1 -n rabbit@localhost -q", 0, ""},
		{"is_running --formatter json", 0, `{"message":"Warren on node node1 is fully booted and running","result":true}`},
		{"alarms -q", 0, "Node node1 reported no alarms, local or clusterwide"},
		{"check_certificate_expiration", 0, "No certificates are expiring within 4 weeks. Node node1 has no TLS listener."},
		{"memory_breakdown --unit furlongs", 64, "Error:\nunit 'furlongs' is not supported..."},
		{"enable_feature_flag other", 64, "Error:\nThis feature flag is not supported by node node1"},
		{"eval node().", 0, "node1"},
		{"eval rabbit_nodes:list_running().", 0, "[node1]"},
		{"eval '" + erlangProbe + "'", 0, "healthy"},
		{"eval 'nodes() == [].'", 0, "true"},
		{"eval 'rabbit:stop(), ok.'", 69, "Error:\nWarren does not run on Erlang..."},
		{"eval 'X = node().'", 69, "Error:\nWarren does not run on Erlang..."},
		{"eval 'ok = ok = ok.'", 69, "Error:\nWarren does not run on Erlang..."},
		{"log_tail -N 5", 69, "Error:\nCommand 'log_tail' is not available in Warren. Use tail..."},
		{"export_definitions - --format erlang", 64, "Error (argument validation): --format must be json, not 'erlang'..."},
		{"autocomplete set_vh", 0, "set_vhost_limits\nset_vhost_tags"},

		{"-q add_vhost v --description d --protected-from-deletion true", 0, ""},
		{"-q set_vhost_tags v a b", 0, ""},
		{"-q update_vhost_metadata v --default-queue-type quorum", 0, ""},
		{"-q update_vhost_metadata v", 64, "Error:\nnot enough arguments..."},
		{"-q update_vhost_metadata other --tags a", 65, "Error:\nVirtual host 'other' does not exist"},
		{"-q delete_vhost v", 65, "Error:\nCannot delete this virtual host: it is protected from deletion..."},
		{"-s list_vhosts name description tags default_queue_type protected_from_deletion", 0, "/\t\t[]\t\tfalse\nv\td\t[a, b]\tquorum\ttrue"},
		{"list_vhosts cluster_state --formatter json", 0, "[\n" + `{"cluster_state":{"node1":"running"}}...`},
		{"-q set_permissions_globally guest .* b .*", 0, ""},
		{"-s list_user_permissions guest", 0, "/\t.*\tb\t.*\nv\t.*\tb\t.*"},

		{`-q set_policy -p v only ^a '{"ha-mode":"all"}'`, 0, ""},
		{`-q set_policy -p v both ^b '{"ha-mode":"all","max-length":7}' --priority 2 --apply-to queues`, 0, ""},
		{"remove_classic_queue_mirroring_from_policies", 0, "Policies changed: 2"},
		{"-s list_policies -p v", 0, "v\tboth\t^b\tqueues\t{\"max-length\":7}\t2"},
		{"-q disable_vhost_deletion_protection v", 0, ""},
		{"-q delete_vhost v", 0, ""},
	} {
		s.check(t, dir)
	}
	if _, exit, errText := runCtl(t, `{"queues":[{"vhost":"/","name":"q","durable":true}]}`, "--data-dir", dir, "import_definitions"); exit != 0 {
		t.Fatal(errText)
	}
	for option, want := range map[string]string{"--online": "q", "--local": "q", "--offline": ""} {
		(&ctlStep{"-s list_queues name " + option, 0, want}).check(t, dir)
	}
}

func TestStopAppRefusesClientsUntilStartApp(t *testing.T) {
	dir := t.TempDir()
	url := "amqp://guest:guest@" + startNode(t, dir)
	(&ctlStep{"await_startup", 0, ""}).check(t, dir)
	conn := client.Connect(t, url)
	defer conn.Close()
	closed := conn.NotifyClose(make(chan *amqp091.Error, 1))
	for _, s := range []ctlStep{
		{"-q stop_app", 0, ""},
		{"check_running", 69, "Error:\nnode1 does not serve clients: " + api.AppStopped},
		{"is_booting", 0, "Warren on node node1 is fully booted (check with is_running), stopped..."},
		{"-q drain", 64, "Error:\n" + api.AppStopped},
		{"-q revive", 0, ""}, // revive must not undo stop_app
		{"-q join_cluster node1", 70, "Error:\nError: cannot cluster node with itself: node1"},
	} {
		s.check(t, dir)
	}
	if e := <-closed; e == nil || e.Code != amqp091.ConnectionForced {
		t.Errorf("the client's connection ended with %v", e)
	}
	if refused, err := amqp091.Dial(url); err == nil {
		refused.Close()
		t.Error("a client connected after stop_app")
	}
	(&ctlStep{"-q start_app", 0, ""}).check(t, dir)
	conn, err := amqp091.Dial(url)
	if err != nil {
		t.Fatalf("after start_app: %v", err)
	}
	conn.Close()
}

func TestMemberIsNotReachedThroughANodeWithoutTunnels(t *testing.T) {
	dir := startFakeNode(t, map[string][]api.Row{
		"status":   {{"node": "warren@a", "node_id": "1", "members": []api.Member{{ID: "1", Name: "warren@a"}, {ID: "2", Name: "warren@b", Alive: true}}}},
		"stop_app": {}, "stop": {}, "drain": {},
	})
	for _, name := range []string{"stop_app", "stop", "drain", "check_running"} {
		(&ctlStep{"-q -t 1 -n rabbit@b " + name, 69, "Error:\nrabbit@b or the local node is too old..."}).check(t, dir)
		(&ctlStep{"-q -n rabbit@a " + name, 0, ""}).check(t, dir)
	}
}

func TestListQueuesShowsLeaderStats(t *testing.T) {
	dir := t.TempDir()
	url := "amqp://guest:guest@" + startNode(t, dir)
	(&ctlStep{"await_startup", 0, ""}).check(t, dir)
	conn := client.Connect(t, url)
	defer conn.Close()
	ch, err := conn.Channel()
	if err == nil {
		_, err = ch.QueueDeclare("q", true, false, false, false, nil)
	}
	if err == nil {
		err = ch.Publish("", "q", false, false, amqp091.Publishing{Timestamp: time.Unix(1234567890, 0), Body: []byte("x")})
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	want := regexp.MustCompile(`^1234567890\t1\t[1-9]\d*\t0\t`)
	err = command.Await(ctx, func() error {
		out, _, errText := runCtl(t, "", "--data-dir", dir, "-s", "list_queues", "head_message_timestamp,messages_ready_ram,memory,consumer_utilisation,idle_since")
		if !want.MatchString(out) {
			return errors.New(out + errText)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
