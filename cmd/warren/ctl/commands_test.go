package ctl

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/spf13/pflag"

	"warren/cmd/warren/config"
	"warren/fsm/meta"
	"warren/internal/simtime"
	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
	"warren/node"
	"warren/node/settings"
	"warren/test/harness"
)

// runCtl runs a rabbitmqctl command line and returns its output, exit code and error text.
func runCtl(t *testing.T, in string, args ...string) (out string, exit int, errText string) {
	t.Helper()
	var b bytes.Buffer
	c := Command("rabbitmqctl")
	c.SetOut(&b)
	c.SetIn(strings.NewReader(in))
	c.SetArgs(args)
	err := c.ExecuteContext(t.Context())
	var cmdErr *client.Error
	switch {
	case errors.As(err, &cmdErr):
		return b.String(), cmdErr.Exit, cmdErr.Text
	case err != nil:
		return b.String(), 1, err.Error()
	}
	return b.String(), 0, ""
}

// startNode runs a node in dir until the test ends, and returns its AMQP address.
func startNode(t *testing.T, dir string, changes ...func(*settings.Config)) (amqp string) {
	t.Helper()
	cfg := settings.Default()
	cfg.DataDir, cfg.Name = filepath.Join(dir, "node1"), "node1"
	cfg.AMQPListen, cfg.HTTPListen, cfg.ClusterListen = harness.FreeAddress(t), harness.FreeAddress(t), harness.FreeAddress(t)
	cfg.MetricsListen = ""
	cfg.LogFileBytes, cfg.BallastBytes = 4<<20, 1<<20 // a start allocates both files
	for _, change := range changes {
		change(&cfg)
	}
	ctx, cancel := context.WithCancel(context.Background())
	runErr := make(chan error, 1)
	var log bytes.Buffer
	cfg.LogLevelVar = new(slog.LevelVar)
	go func() {
		runErr <- node.Run(ctx, cfg, slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: cfg.LogLevelVar})))
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-runErr; err != nil {
			t.Errorf("node.Run returned %v", err)
		}
		if t.Failed() {
			t.Log(log.String())
		}
		if _, err := os.Stat(filepath.Join(cfg.DataDir, api.ControlFileName)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the control file was not removed: %v", err)
		}
	})
	// Without the control file, a command would contact any process on RabbitMQ's default port.
	for tick := time.NewTicker(5 * time.Millisecond); ; <-tick.C {
		if _, err := os.Stat(filepath.Join(cfg.DataDir, api.ControlFileName)); err == nil {
			break
		}
		if len(runErr) > 0 || t.Context().Err() != nil {
			t.Fatalf("the node wrote no control file: %s", log.String())
		}
	}
	return cfg.AMQPListen
}

// ctlStep is a command line with its expected exit code and output. A trailing "..." in want matches any suffix.
type ctlStep struct {
	args string // single quotes group words
	exit int
	want string
}

// splitWords splits a line at spaces outside single quotes.
func splitWords(line string) (out []string) {
	for i, part := range strings.Split(line, "'") {
		if i%2 == 1 {
			out = append(out, part)
		} else {
			out = append(out, strings.Fields(part)...)
		}
	}
	return out
}

func (s *ctlStep) check(t *testing.T, dir string) {
	t.Helper()
	out, exit, errText := runCtl(t, "", append([]string{"--data-dir", dir}, splitWords(s.args)...)...)
	if exit != s.exit {
		t.Errorf("%s: exit %d, want %d: %s%s", s.args, exit, s.exit, out, errText)
	}
	got := strings.TrimSuffix(out+errText, "\n")
	if prefix, ok := strings.CutSuffix(s.want, "..."); ok && !strings.HasSuffix(s.want, " ...") {
		if !strings.HasPrefix(got, prefix) {
			t.Errorf("%s:\ngot  %s\nwant %s", s.args, got, s.want)
		}
	} else if got != s.want {
		t.Errorf("%s:\ngot  %s\nwant %s", s.args, got, s.want)
	}
}

// checkUntilTimeout is like check, for a command that polls until its timeout. The command runs in simulated
// time, which stands still while it waits for a socket, so the timeout expires only between two requests.
func (s *ctlStep) checkUntilTimeout(t *testing.T, dir string) {
	t.Helper()
	simtime.Test(t, func(t *testing.T) { s.check(t, dir) })
}

// The expected output and exit codes come from RabbitMQ 4.3, except for Go's regexp error messages.
func TestCommandsMatchRabbitmqctl(t *testing.T) {
	dir := t.TempDir()
	amqp := startNode(t, dir)
	for _, s := range []ctlStep{
		{"await_startup", 0, ""},
		{"ping", 0, "Ping succeeded"},
		{"version", 0, api.RabbitMQVersion},
		{"add_vhost v", 0, `Adding vhost "v" ...`},
		{"add_vhost v -q", 0, ""},
		{"add_user bob secret", 0, "Adding user \"bob\" ...\nDone. Don't forget to grant the user permissions to some virtual hosts! See 'rabbitmqctl help set_permissions' to learn more."},
		{"-q add_user bob secret", 70, "Error:\nUser \"bob\" already exists"},
		{"-q add_user ''  x", 69, "Error:\nuser cannot be an empty string"},
		{"set_user_tags bob management policymaker", 0, `Setting tags for user "bob" to [management, policymaker] ...`},
		{"list_users", 0, "Listing users ...\nuser\ttags\nbob\t[management, policymaker]\nguest\t[administrator]"},
		{"list_users -s", 0, "bob\t[management, policymaker]\nguest\t[administrator]"},
		{"list_users -q --no-table-headers", 0, "bob\t[management, policymaker]\nguest\t[administrator]"},
		{"--formatter json list_users", 0, "[\n{\"user\":\"bob\",\"tags\":[\"management\",\"policymaker\"]}\n,{\"user\":\"guest\",\"tags\":[\"administrator\"]}\n]"},
		{"list_users --formatter csv", 0, "user,tags\nbob,\"[management, policymaker]\"\nguest,[administrator]"},
		{"list_users -q --formatter pretty_table", 0, "┌───────┬───────────────────────────┐\n│ user  │ tags                      │\n├───────┼───────────────────────────┤\n│ bob   │ [management, policymaker] │\n├───────┼───────────────────────────┤\n│ guest │ [administrator]           │\n└───────┴───────────────────────────┘"},
		{"authenticate_user bob nope", 65, "Authenticating user \"bob\" ...\nError:\nError: failed to authenticate user \"bob\"\nuser 'bob' - invalid credentials\ninternal: the password is wrong"},
		{"authenticate_user bob secret", 0, "Authenticating user \"bob\" ...\nSuccess"},
		{"set_permissions -p v bob '.*' '^a' ''", 0, `Setting permissions for user "bob" in vhost "v" ...`},
		{"list_permissions -p v", 0, "Listing permissions for vhost \"v\" ...\nuser\tconfigure\twrite\tread\nbob\t.*\t^a\t"},
		{"list_user_permissions bob -q", 0, "vhost\tconfigure\twrite\tread\nv\t.*\t^a\t"},
		{"set_topic_permissions -p v bob amq.topic '^w' '^r'", 0, `Setting topic permissions on "amq.topic" for user "bob" in vhost "v" ...`},
		{"list_topic_permissions -p v -q", 0, "user\texchange\twrite\tread\nbob\tamq.topic\t^w\t^r"},
		{"list_user_topic_permissions bob -s", 0, "v\tamq.topic\t^w\t^r"},
		{"clear_topic_permissions -p v bob amq.topic", 0, `Clearing topic permissions on "amq.topic" for user "bob" in vhost "v" ...`},
		{"clear_topic_permissions -p v bob", 0, `Clearing topic permissions for user "bob" in vhost "v" ...`},
		{"list_vhosts", 0, "Listing vhosts ...\nname\n/\nv"},
		{"trace_on -p v", 0, "Starting tracing for vhost \"v\" ...\nTrace enabled for vhost v"},
		{"list_vhosts -q name tracing", 0, "name\ttracing\n/\tfalse\nv\ttrue"},
		{"trace_off -p v", 0, "Stopping tracing for vhost \"v\" ...\nTrace disabled for vhost v"},
		{`set_policy -p v p1 '^q' '{"max-length":10}' --apply-to queues --priority 3`, 0, `Setting policy "p1" for pattern "^q" to "{"max-length":10}" with priority "3" for vhost "v" ...`},
		{"list_policies -p v", 0, "Listing policies for vhost \"v\" ...\nvhost\tname\tpattern\tapply-to\tdefinition\tpriority\nv\tp1\t^q\tqueues\t{\"max-length\":10}\t3"},
		{"list_policies -p v --formatter json", 0, "[\n{\"vhost\":\"v\",\"name\":\"p1\",\"pattern\":\"^q\",\"apply-to\":\"queues\",\"definition\":\"{\\\"max-length\\\":10}\",\"priority\":3}\n]"},
		{`set_policy -q -p v p2 '^q' '{"nope":1}'`, 69, "Error:\nValidation failed\n\nThe following keys are not recognised policy settings: \"nope\"."},
		{`set_policy -q -p v p2 '^q' '{"max-length":10}' --priority x`, 64, "Error (argument validation): Invalid options for this command:\n--priority : x..."},
		{`set_policy -q -p nope p2 '^q' '{"max-length":10}'`, 65, "Error:\nVirtual host 'nope' does not exist"},
		{`set_operator_policy -q -p v op '^q' '{"max-length":5}' --apply-to queues`, 0, ""},
		{"list_operator_policies -p v -s", 0, "v\top\t^q\tqueues\t{\"max-length\":5}\t0"},
		{"clear_operator_policy -p v op", 0, `Clearing operator policy "op" on vhost "v" ...`},
		{"clear_operator_policy -q -p v op", 69, "Error:\nParameter does not exist: operator policy 'op' in vhost 'v'"},
		{"clear_policy -q -p v p1", 0, ""},
		{"set_permissions -q -p v nope a b c", 67, "Error:\nUser \"nope\" does not exist"},
		{"set_permissions -q -p v bob ( b c", 69, "Error:\ninvalid regular expression '(': error parsing regexp: missing closing ): `(`"},
		{"set_permissions -p v bob a b", 64, "Error (argument validation): not enough arguments...."},
		{"change_password nope x", 67, "Changing password for user \"nope\" ...\nError:\nUser \"nope\" does not exist"},
		{"change_password bob x", 0, `Changing password for user "bob" ...`},
		{"delete_user nope", 0, `Deleting user "nope" ...`},
		{"delete_vhost nope -q", 65, "Error:\nVirtual host 'nope' does not exist"},
		{"list_queues nosuchkey", 64, "Error (argument validation): Info key(s) nosuchkey are not supported..."},
		{"list_queues --if-empty", 64, "Error (argument validation): Invalid options for this command:\n--if-empty..."},
		{"list_queues --no-such-option", 64, "Error (argument validation): unknown flag: --no-such-option..."},
		{"list_queues -p v", 0, "Listing queues for vhost v ..."},
		{"list_queues -q --formatter json name messages", 0, "[\n]"},
		{"list_exchanges -q name type", 0, "name\ttype\n\tdirect\namq.direct\tdirect\namq.fanout\tfanout\namq.headers\theaders\namq.match\theaders\namq.rabbitmq.trace\ttopic\namq.topic\ttopic"},
		{"purge_queue -q nope", 65, "Error:\nObject (queue, stream, exchange, etc) was not found: queue 'nope' in vhost '/'"},
		{"delete_queue -q nope", 64, "Error:\nNo such queue was found: 'nope' in vhost '/'"},
		{"list_connections", 0, "Listing connections ..."},
		{"close_all_connections -p v --limit 0 --per-connection-delay 0 bye", 0, "Closing all connections in vhost v, reason: bye...\nClosed 0 connections"},
		{"set_vm_memory_high_watermark 0.4", 0, "Setting memory threshold on the local node to 0.4 ..."},
		{"set_vm_memory_high_watermark absolute 2GB", 0, "Setting memory threshold on the local node to absolute 2GB ...\n2GB is 2000000000 bytes."},
		{"-q set_vm_memory_high_watermark much", 64, "Error:\nThe threshold should be an integer or a float between 0 and 1..."},
		{"-q set_vm_memory_high_watermark absolute x", 65, "Error:\n'x' is not a size in bytes..."},
		{"set_disk_free_limit 1GB", 0, "Setting disk free limit on the local node to 1GB bytes ...\n1GB is 1000000000 bytes."},
		{"-q set_disk_free_limit -1", 64, "Error (argument validation)..."},
		{"list_removals -q nope", 64, "Error:\nNo such queue was found: 'nope' in vhost '/'"},
		{"list_unresponsive_queues", 0, "Listing unresponsive queues for vhost / ..."},
		{"list_unresponsive_queues -q leader", 64, "Error (argument validation): Info key(s) leader are not supported..."},
		{"rotate_logs", 69, "Error:\nCommand 'rotate_logs' is not available in Warren. Rename the log file..."},
		{"list_channels", 0, "Listing channels ..."},
		{"list_consumers -p v", 0, "Listing consumers in vhost v ..."},
		{`set_vhost_limits -p v '{"max-connections": 2, "max-queues": 3}'`, 0, `Setting vhost limits to "{"max-connections": 2, "max-queues": 3}" for vhost "v" ...`},
		{`-q set_vhost_limits -p v '{"max-exchanges": 2}'`, 69, "Error:\nValidation failed\n\nUnrecognised limit \"max-exchanges\". Use max-connections or max-queues or max-bytes"},
		{`-q set_vhost_limits -p v '{"max-queues": "x"}'`, 69, "Error:\nValidation failed\n\n\"max-queues\" must be a 32-bit integer, not \"x\""},
		{`-q set_vhost_limits -p nope '{}'`, 65, "Error:\nVirtual host 'nope' does not exist"},
		{"list_vhost_limits -p v", 0, "Listing limits for vhost \"v\" ...\n{\"max-connections\":2,\"max-queues\":3}"},
		{"list_vhost_limits --global", 0, "Listing limits for all vhosts ...\nvhost\tlimits\nv\t{\"max-connections\":2,\"max-queues\":3}"},
		{"list_parameters -p v -q", 0, "component\tname\tvalue\nvhost-limits\tlimits\t{\"max-connections\":2,\"max-queues\":3}"},
		{"clear_vhost_limits -p v", 0, `Clearing vhost "v" limits ...`},
		{"-q clear_vhost_limits -p v", 69, "Error:\nParameter does not exist: limits of vhost 'v'"},
		{`set_user_limits bob '{"max-connections": 2}' -q`, 0, ""},
		{`set_user_limits bob '{"max-channels": 5}' -q`, 0, ""},
		{"list_user_limits --user bob", 0, "Listing limits for user \"bob\" ...\n{\"max-channels\":5,\"max-connections\":2}"},
		{"clear_user_limits bob max-channels", 0, `Clearing "max-channels" limit for user "bob" ...`},
		{"list_user_limits", 0, "Listing limits for all users ...\nuser\tlimits\nbob\t{\"max-connections\":2}"},
		{"clear_user_limits bob all", 0, `Clearing all limits for user "bob" ...`},
		{"list_user_limits -q", 0, ""},
		{"set_parameter -p v migration my '{}'", 69, "Setting runtime parameter \"my\" for component \"migration\" to \"********\" in vhost \"v\" ...\nError:\nValidation failed\n\ncomponent migration not found: the components are federation-upstream, federation-upstream-set, shovel and vhost-limits"},
		{`set_parameter -q -p v vhost-limits limits '{"max-queues":1}'`, 0, ""},
		{"clear_parameter -p v vhost-limits limits", 0, `Clearing runtime parameter "limits" for component "vhost-limits" on vhost "v" ...`},
		{"clear_parameter -q -p v vhost-limits limits", 69, "Error:\nParameter does not exist: limits of vhost 'v'"},
		{`set_global_parameter colour '"blue"'`, 0, `Setting global runtime parameter "colour" to ""blue"" ...`},
		{"list_global_parameters -q", 0, "name\tvalue\ncolour\t\"blue\""},
		{"clear_global_parameter -q colour", 0, ""},
		{"clear_global_parameter -q colour", 69, "Error:\nParameter does not exist: global parameter 'colour'"},
		{"no_such_command", 64, "Command 'no_such_command' not found...."},
		{"-n node1 cluster_status", 0, "Basics\n\nCluster name: warren\n..."},
		{"set_cluster_name 'the burrow'", 0, "Setting cluster name to the burrow ..."},
		{"-q set_cluster_name ''", 65, "Error:\nthe name of a cluster must be 1 to 128 bytes"},
		{"list_global_parameters -s", 0, "cluster_name\t\"the burrow\""},
		{"-n node1 cluster_status", 0, "Basics\n\nCluster name: the burrow\n..."},
		{"status", 0, "cluster the burrow (..."},
		{"set_log_level debug", 0, `Setting log level to "debug" ...`},
		{"-q set_log_level loud", 64, "Error:\nlevel loud is not supported. Try one of debug, info, warning, error, none"},
		{"", 64, "Manage a running cluster...."},
		{"-l -n rabbit@localhost list_users -s", 0, "bob\t[management, policymaker]\nguest\t[administrator]"},
		{"-n rabbit@127.0.0.1 list_users -s", 0, "bob\t[management, policymaker]\nguest\t[administrator]"},
		{"-q list_queues -p nope", 65, "Error:\nVirtual host 'nope' does not exist"},
		{"-q list_exchanges -p nope", 65, "Error:\nVirtual host 'nope' does not exist"},
		{"-q list_bindings -p nope", 65, "Error:\nVirtual host 'nope' does not exist"},
		{"check_running", 0, "Warren on node node1 is fully booted and running"},
		{"check_local_alarms", 0, "Node node1 reported no alarms"},
		{"-q check_alarms", 0, ""},
		{"check_port_connectivity", 0, "Successfully connected to ports of node node1"},
		{"-q check_port_listener 1", 69, "Error:\nNo listener for port 1 is active on node node1"},
		{"check_if_node_is_quorum_critical", 0, "Node node1 is not critical: no queue loses its majority if it stops"},
		{"-q await_online_quorum_plus_one", 0, ""},
		{"server_version", 0, api.RabbitMQVersion},
		{"listeners", 0, "Interface: 127.0.0.1, port..."},
		{"drain", 0, "Will put the local node into maintenance mode. The node will no longer serve any client traffic!"},
		{"-q await_startup", 0, ""},
		{"revive", 0, "Will revive the local node from maintenance mode"},
		{"rebalance all", 0, "Rebalancing has started, and continues in the background."},
		{"wait --pid " + strconv.Itoa(os.Getpid()), 0, ""},
		{"-q wait --pid 99999999", 70, "Error:\nError: process is not running."},
		{"-q wait --pid x", 64, "Error:\n--pid must be a process ID"},
		{"-q wait", 64, "Error:\nGive either a pid file or --pid"},
		{"-q wait --timeout 1 " + dir, 69, "Error:\ncould not read pid from file..."},
		{"-q -n node7 list_users", 69, "Error:\nno running node named node7 has its data in " + dir + " (found node1)...."},
	} {
		s.check(t, dir)
	}
	info, err := os.Stat(filepath.Join(dir, "node1", api.ControlFileName))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("control file = %v, %v, want mode 0600", info, err)
	}
	checkEnvironment(t, dir, amqp)
	checkStatus(t, dir)
	checkClientObjects(t, dir, amqp)
}

// checkStatus reads the status as Ansible and monitors do.
func checkStatus(t *testing.T, dir string) {
	t.Helper()
	out, exit, errText := runCtl(t, "", "--data-dir", dir, "status", "--formatter", "json")
	var st struct {
		api.Status
		RabbitMQ string           `json:"rabbitmq_version"`
		Listen   []map[string]any `json:"listeners"`
		Totals   map[string]int   `json:"totals"`
	}
	if err := json.Unmarshal([]byte(out), &st); exit != 0 || err != nil {
		t.Fatalf("exit %d, %v: %s%s", exit, err, out, errText)
	}
	if st.RabbitMQ != api.RabbitMQVersion || len(st.Members) != 1 || len(st.Listen) != 3 || st.Totals["virtual_host_count"] != 2 {
		t.Errorf("got %s", out)
	}
}

// checkEnvironment checks that the output of `environment` loads as a configuration file.
func checkEnvironment(t *testing.T, dir, amqp string) {
	t.Helper()
	out, exit, errText := runCtl(t, "", "--data-dir", dir, "environment")
	text, ok := strings.CutPrefix(out, "Application environment of the local node ...\n")
	if exit != 0 || !ok {
		t.Fatalf("exit %d: %s%s", exit, out, errText)
	}
	file := filepath.Join(dir, "environment.conf")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	flags := pflag.NewFlagSet("server", pflag.ContinueOnError)
	config.AddFlags(flags)
	got, err := config.Load(flags, func(name string) string { return map[string]string{"WARREN_CONFIG": file}[name] })
	if err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
	if got.Name != "node1" || got.DataDir != filepath.Join(dir, "node1") || got.AMQPListen != amqp || got.DefaultPass == "guest" || got.LogLevel != slog.LevelDebug || got.DiskFreeLimitBytes != 1e9 || got.MemoryHighWatermarkBytes != 2e9 {
		t.Errorf("the printed settings do not match the node's:\n%s", text)
	}
	var all map[string]string
	if out, _, _ := runCtl(t, "", "--data-dir", dir, "--formatter", "json", "environment"); json.Unmarshal([]byte(out), &all) != nil || all["node_name"] != "node1" {
		t.Errorf("JSON output = %s, want node_name node1", out)
	}
}

// checkClientObjects creates objects through a client and runs commands on them.
func checkClientObjects(t *testing.T, dir, amqp string) {
	t.Helper()
	p := amqp091.NewConnectionProperties()
	p.SetClientConnectionName("c1")
	conn, err := amqp091.DialConfig("amqp://guest:guest@"+amqp, amqp091.Config{Properties: p})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if name := conn.Properties["cluster_name"]; name != "the burrow" {
		t.Errorf("cluster_name property = %v", name)
	}
	closed := conn.NotifyClose(make(chan *amqp091.Error, 1))
	ch, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	args := amqp091.Table{"x-queue-type": "quorum"} // a single argument, because the client sends several in random order
	if _, err := ch.QueueDeclare("q", true, false, false, false, args); err != nil {
		t.Fatal(err)
	}
	if err := ch.QueueBind("q", "r.x", "amq.topic", false, nil); err != nil {
		t.Fatal(err)
	}
	for range 3 { // the policy below drops one of them
		if err := ch.Publish("", "q", false, false, amqp091.Publishing{Body: []byte("x")}); err != nil {
			t.Fatal(err)
		}
	}
	if q, err := ch.QueueDeclarePassive("q", true, false, false, false, nil); err != nil || q.Messages != 3 {
		t.Fatalf("%+v, %v", q, err)
	}
	for _, s := range []ctlStep{
		{"list_queues -q name messages,messages_ready type policy leader durable", 0, "name\tmessages\tmessages_ready\ttype\tpolicy\tleader\tdurable\nq\t3\t3\tquorum\t\tnode1\ttrue"},
		{"list_queues -s arguments", 0, `[{"x-queue-type","quorum"}]`},
		{"list_queues arguments --formatter json", 0, "[\n{\"arguments\":[[\"x-queue-type\",\"longstr\",\"quorum\"]]}\n]"},
		{`set_policy -q p '^q$' '{"max-length":2}'`, 0, ""},
		{"list_queues -s name policy effective_policy_definition", 0, "q\tp\t{\"max-length\":2}"},
		{"list_bindings -q", 0, "source_name\tsource_kind\tdestination_name\tdestination_kind\trouting_key\targuments\n\texchange\tq\tqueue\tq\t[]\namq.topic\texchange\tq\tqueue\tr.x\t[]"},
		{"list_connections -s user user_provided_name state channels", 0, "guest\tc1\trunning\t1"},
		{"peek -s q 2", 0, "payload (max 64 bytes)\tx\nexchange\t\nrouting_keys\t[q]"},
		{"peek q 3", 65, "Peeking at queue q at position 3 ...\nError:\nThere is no message at position 3 of queue 'q'"},
		{"peek -q q 0", 64, "Error:\nposition value must be a positive integer..."},
		{"list_messages -q --order newest --count 1 q", 0, "position\tstate\tredelivered\texchange\trouting_key\tproperties\tpayload_bytes\tpayload\n3\tready\tfalse\t\tq\t[]\t1\tx"},
		{"list_messages -s --search y q", 0, ""},
		{"list_messages -q --order up q", 64, "Error:\n--order must be oldest or newest, not 'up'"},
		{"move_messages q", 64, "Moving messages of queue q in vhost / ...\nError:\nGive exactly one of --to-origin, --to-queue, --to-exchange and --delete"},
		{"move_messages -q --to-queue none q", 69, "Error:\nthere is no queue 'none' in vhost '/' to move messages to"},
		{"move_messages -q --positions 2,x --delete q", 64, "Error:\n--positions must be positions..."},
		{"move_messages -q --delete --search false q", 0, "0 messages processed"},
		{"move_messages -q --delete --search '' q", 64, "Error:\n--search must not be empty"},
		{"list_messages -s --search false q", 0, ""},
		{"move_messages -q --to-exchange amq.topic --routing-key r.x --copy --force --positions 3 q", 0, "1 message processed"},
		{"move_messages -q --delete --positions 3 q", 0, "1 message processed"},
		{"move_messages -q --to-origin q", 0, "0 messages processed, 1 remains in the queue: a message is not a dead letter from another queue, so it has no origin to return to"},
		{"cancel_move -q x", 65, "Error:\nThere is no move 'x'"},
		{"purge_queue q", 0, "Purging queue 'q' in vhost '/' ..."},
		{"list_queues -s", 0, "q\t0"},
		{"delete_queue q --if-empty", 0, "Deleting queue 'q' on vhost '/' ..."},
	} {
		s.check(t, dir)
	}
	checkTail(t, dir, ch)
	checkConsumers(t, dir, ch)
	for _, s := range []ctlStep{
		{"close_all_connections over", 0, "Closing all connections in vhost /, reason: over...\nClosed 1 connections"},
	} {
		s.check(t, dir)
	}
	select {
	case e := <-closed:
		if e == nil || e.Code != 320 || e.Reason != "CONNECTION_FORCED - over" {
			t.Errorf("close error = %v, want CONNECTION_FORCED", e)
		}
	case <-time.After(time.Minute):
		t.Error("the client was not notified that its connection was closed")
	}
}

func TestPasswordFromStdin(t *testing.T) {
	var got api.Request
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer s3" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		_ = json.NewDecoder(r.Body).Decode(&got)
		_, _ = io.WriteString(w, "{}\n")
	}))
	defer srv.Close()
	dir := t.TempDir()
	writeControlFile(t, filepath.Join(dir, "a"), "gone", "http://"+harness.FreeAddress(t), "s1")
	writeControlFile(t, filepath.Join(dir, "b"), "killed", srv.URL, "s2") // a stale control file, whose address another node has taken over
	writeControlFile(t, filepath.Join(dir, "c"), "here", srv.URL, "s3")
	if out, exit, errText := runCtl(t, "top secret\n", "--data-dir", dir, "add_user", "bob"); exit != 0 {
		t.Fatalf("exit %d: %s%s", exit, out, errText)
	}
	if want := []string{"bob", "top secret"}; got.Verb != "add_user" || !slices.Equal(got.Args, want) {
		t.Errorf("request = %+v, want %q", got, want)
	}
	if _, exit, errText := runCtl(t, "", "--data-dir", dir, "add_user", "bob"); exit != 65 || errText != "Error:\nPassword is not provided via argument or stdin" {
		t.Errorf("without a password: %d %s", exit, errText)
	}
}

func writeControlFile(t *testing.T, dir, name, url, secret string) {
	t.Helper()
	b, err := json.Marshal(api.ControlFile{Node: name, URL: url, Secret: secret, Level: meta.LevelNewest})
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, api.ControlFileName), b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestConnectionErrorMessages(t *testing.T) {
	unauthorizedServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusUnauthorized)
		_, _ = io.WriteString(w, `{"error":"not_authorized","reason":"Login failed"}`)
	}))
	defer unauthorizedServer.Close()
	hangingServer := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}))
	defer hangingServer.Close()
	htmlServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<html>") }))
	defer htmlServer.Close()
	emptyDir, brokenDir, staleDir, stoppedDir := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(stoppedDir, "node.json"), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(brokenDir, api.ControlFileName), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	staleURL := "http://" + harness.FreeAddress(t)
	writeControlFile(t, staleDir, "gone", staleURL, "s")
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"--data-dir", staleDir, "list_users"}, "no node at " + staleURL + ": is it running? (connect: connection refused)"},
		{[]string{"--data-dir", staleDir, "status"}, "no node at " + staleURL + ": is it running? (connect: connection refused)"},
		{[]string{"--data-dir", emptyDir, "--node", unauthorizedServer.URL, "list_users"}, "this command needs a login to the node at " + unauthorizedServer.URL + ", and that node's data directory was not found in " + emptyDir},
		{[]string{"--data-dir", stoppedDir, "list_users"}, "the node with the data directory " + stoppedDir + " is not running"},
		{[]string{"--data-dir", stoppedDir, "--timeout", "1", "await_startup"}, "the node was not ready in time: the node with the data directory " + stoppedDir + " is not running"},
		{[]string{"--data-dir", emptyDir, "-n", "rabbit@127.0.0.9", "list_users"}, "no running node named rabbit@127.0.0.9 has its data in " + emptyDir + ".\n"},
		{[]string{"--data-dir", brokenDir, "list_users"}, filepath.Join(brokenDir, api.ControlFileName) + " is not a valid control file"},
		{[]string{"--data-dir", emptyDir, "--node", unauthorizedServer.URL, "--user", "u", "--password", "p", "list_users"}, unauthorizedServer.URL + ": login refused: Login failed"},
		{[]string{"--data-dir", emptyDir, "--node", hangingServer.URL, "--user", "u", "--timeout", "1", "list_users"}, hangingServer.URL + " did not respond in time"},
		{[]string{"--data-dir", emptyDir, "--node", hangingServer.URL, "--timeout", "1", "await_startup"}, "the node was not ready in time: "},
		{[]string{"--data-dir", emptyDir, "--node", htmlServer.URL, "--user", "u", "list_users"}, "the node's response is malformed: "},
	} {
		_, exit, errText := runCtl(t, "", append(c.args, "-q")...)
		if exit < 64 || !strings.HasPrefix(errText, "Error:\n"+c.want) {
			t.Errorf("%q: exit %d, %s\nwant %s", c.args, exit, errText, c.want)
		}
	}
}

func TestHelpCoversAllCommands(t *testing.T) {
	overview, exit, _ := runCtl(t, "", "help")
	if exit != 0 {
		t.Fatalf("exit %d", exit)
	}
	for _, c := range Commands() {
		if !strings.Contains(overview, "  "+c.Name+" ") && !strings.Contains(overview, "  "+c.Name+"\n") {
			t.Errorf("the help overview lacks %s", c.Name)
		}
		if page, exit, _ := runCtl(t, "", "help", c.Name); exit != 0 || !strings.Contains(page, "rabbitmqctl [options] "+c.Name) {
			t.Errorf("help of %s: %d %s", c.Name, exit, page)
		}
	}
	if out, exit, _ := runCtl(t, "", "add_user", "--help"); exit != 0 || !strings.Contains(out, "rabbitmqctl [options] add_user [--pre-hashed-password] <username>") {
		t.Errorf("got %q", out)
	}
}

// checkConsumers lists a channel and its consumers, then exports and imports their queue.
func checkConsumers(t *testing.T, dir string, ch *amqp091.Channel) {
	t.Helper()
	if _, err := ch.QueueDeclare("c", true, false, false, false, amqp091.Table{"x-single-active-consumer": true}); err != nil {
		t.Fatal(err)
	}
	if err := ch.Qos(5, 0, false); err != nil {
		t.Fatal(err)
	}
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	for _, tag := range []string{"t1", "t2"} {
		if _, err := ch.Consume("c", tag, false, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
	}
	file := filepath.Join(dir, "definitions.json")
	for _, c := range command.All() {
		// list_stream_group_consumers needs an existing group; test/sim/scenarios runs it.
		if !c.TakesColumns() || c.Name == "list_stream_group_consumers" {
			continue
		}
		columns := slices.Concat(c.ColumnNames(), c.Empty)
		out, exit, errText := runCtl(t, "", slices.Concat([]string{"--data-dir", dir, "-q", "--no-table-headers", c.Name}, columns)...)
		if line, _, _ := strings.Cut(out, "\n"); exit != 0 || line != "" && strings.Count(line, "\t") != len(columns)-1 {
			t.Errorf("%s with all of RabbitMQ's columns: exit %d, %s%s", c.Name, exit, out, errText)
		}
	}
	for _, s := range []ctlStep{
		{"list_channels -s user number confirm transactional consumer_count prefetch_count messages_unconfirmed", 0, "guest\t1\ttrue\tfalse\t2\t5\t0"},
		{"list_consumers -q queue_name consumer_tag ack_required prefetch_count active arguments", 0,
			"queue_name\tconsumer_tag\tack_required\tprefetch_count\tactive\targuments\nc\tt1\ttrue\t5\ttrue\t[]\nc\tt2\ttrue\t5\tfalse\t[]"},
		{"export_definitions " + file, 0, "Exporting definitions in JSON to a file at \"" + file + "\" ..."},
		{"delete_queue -q c", 0, ""},
		{"list_queues -s", 0, ""},
		{"import_definitions " + file, 0, "Importing definitions in JSON from a file at \"" + file + "\" ..."},
		{"list_queues -s name arguments", 0, "c\t[{\"x-single-active-consumer\",true}]"},
		{"import_definitions -q " + file, 0, ""},
		{"import_definitions -q " + file + ".not", 65, "Error:\nFile " + file + ".not does not exist or cannot be read:..."},
	} {
		s.check(t, dir)
	}
	out, exit, errText := runCtl(t, "", "hash_password", "secret")
	if exit != 0 || len(out) != len("aGFzaA==")*6+1 {
		t.Errorf("hash_password: %d %s%s", exit, out, errText)
	}
}
