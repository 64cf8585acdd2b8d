package ctl

import (
	"encoding/csv"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/management/backup"
	"warren/management/command"
)

const definitions = `{"users":[{"name":"u","password_hash":"","tags":[]}],"vhosts":[{"name":"v"}],
"queues":[{"vhost":"/","name":"q","durable":true},{"vhost":"/","name":"log","durable":true,"arguments":{"x-queue-type":"stream"}}],
"exchanges":[{"vhost":"/","name":"x","type":"x-delayed-message","arguments":{"x-delayed-type":"direct"}}]}`

// sampleArguments returns arguments for the commands that require them. They refer to the definitions above.
func sampleArguments(dir string) map[string]string {
	all := map[string]string{}
	for names, args := range map[string]string{
		"allow_join": "127.0.0.1", "set_log_level": "info", "set_vm_memory_high_watermark": "0.9", "set_disk_free_limit": "1MB",
		"wait": "--pid " + strconv.Itoa(os.Getpid()), "await_online_nodes": "1", "add_user": "w secret", "authenticate_user": "guest guest",
		"change_password": "guest guest --keep-old 1d", "delete_user": "w", "add_vhost delete_vhost": "w",
		"clear_old_password": "guest", "delete_retained_messages": "a/b", "drop_waiting_messages": "q", "find_message": "id", "set_trash_retention": "1h",
		"change_queue": "q --set x-message-ttl=600000",
		"clear_password set_user_tags clear_permissions clear_topic_permissions list_user_permissions list_user_topic_permissions": "u",
		"set_permissions set_permissions_globally set_topic_permissions":                                                           "u a b c",
		"set_policy set_operator_policy preview_policy":                                                                            `p ^q '{"max-length":9}' --apply-to queues`, "clear_policy clear_operator_policy": "p",
		"trace_route": "amq.topic k", "explain_access": "u q", "list_delayed_messages": "x", "list_scheduled_messages": "q", "set_vhost_limits": `{"max-queues":9}`,
		"set_user_limits": `u {"max-channels":9}`, "clear_user_limits": "u all", "set_parameter": `vhost-limits limits {"max-queues":9}`,
		"clear_parameter": "vhost-limits limits", "set_global_parameter": "g 1", "clear_global_parameter": "g",
		"update_vhost_metadata": "v --tags a", "set_vhost_tags enable_vhost_deletion_protection disable_vhost_deletion_protection": "v",
		"list_messages pause_queue purge_queue resume_queue quorum_status check_for_quorum_queues_without_an_elected_leader": "q", "move_messages": "--delete q",
		"close_all_connections set_cluster_name hash_password": "text", "close_all_user_connections": "u text",
		"export_definitions import_definitions": dir + "/definitions", "backup restore": dir + "/backup", "check_protocol_listener": "amqp",
		"add_super_stream delete_super_stream": "s", "stream_status list_stream_tracking": "log",
		"enable_feature_flag": "all", "eval": "node().", "eval_file": dir + "/expression", "grow": "node1 all", "set_replicas": "3",
		"accept_finding": "no_consumer q",
	} {
		for _, name := range strings.Fields(names) {
			all[name] = args
		}
	}
	return all
}

// commandsNeedingMock lists the commands that need state that the test node lacks, or that would stop it.
const commandsNeedingMock = `stop shutdown shrink forget_cluster_node peek cancel_move cancel_delayed_message send_delayed_message close_connection
cancel_scheduled_message send_scheduled_message
	delete_queue move_queue check_port_listener join_cluster reset force_reset restart_shovel delete_shovel restart_federation_link list_stream_group_consumers reset_offset
	activate_stream_consumer reload_plugins delete_mqtt_session standby preview_clear_policy accept_restore undo replay
	withdraw_acceptance`

func TestStdoutContainsOnlyData(t *testing.T) {
	longtest.Require(t, "runs every command in four formats")
	dir := t.TempDir()
	startNode(t, dir)
	(&ctlStep{"await_startup", 0, ""}).check(t, dir)
	if _, exit, errText := runCtl(t, definitions, "--data-dir", dir, "import_definitions"); exit != 0 {
		t.Fatal(errText)
	}
	if err := os.WriteFile(filepath.Join(dir, "expression"), []byte("node().\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	mock := newCtlRunner(t, api.Reply{
		Rows: []api.Row{{"listeners": []api.Row{{"port": 1}}, "members": []api.Member{{ID: "1", Name: "1"}}}},
		Undo: &api.Undo{}, Replay: &api.Replay{},
	})
	samples := sampleArguments(dir)
	for _, outputFlag := range []string{"--formatter=json", "--formatter=csv", "-q", "--silent"} {
		for _, c := range Commands() {
			if c.Formatter != "" { // report has its own format
				continue
			}
			out, exit, errText := "", 0, ""
			if slices.Contains(strings.Fields(commandsNeedingMock), strings.Fields(c.Name)[0]) {
				args := append([]string{outputFlag, c.Name}, slices.Repeat([]string{"1"}, c.NumArgs.Min)...)
				if c.Name == "shutdown" {
					args = append(args, "--no-wait")
				}
				out = mock(args...)
			} else {
				out, exit, errText = runCtl(t, "", append([]string{"--data-dir", dir, c.Name, outputFlag}, splitWords(samples[c.Name])...)...)
			}
			if exit != 0 || !containsOnlyData(&c, samples[c.Name], outputFlag, out) {
				t.Errorf("%s %s: exit %d, %s%s", c.Name, outputFlag, exit, out, errText)
			}
		}
	}
}

func containsOnlyData(c *command.Command, sample, outputFlag, out string) bool {
	if outputFlag == "--formatter=json" {
		return json.Valid([]byte(out))
	}
	if outputFlag == "--formatter=csv" {
		if _, err := csv.NewReader(strings.NewReader(out)).ReadAll(); err != nil {
			return false
		}
	}

	done := ""
	if c.Done != nil {
		done = c.Done(&command.Line{Program: "rabbitmqctl", Args: splitWords(sample)})
	}
	return !strings.Contains(out, "...\n") && (done == "" || !strings.Contains(out, done))
}

func TestFileExportToStdout(t *testing.T) {
	dir := t.TempDir()
	startNode(t, dir)
	(&ctlStep{"await_startup", 0, ""}).check(t, dir)
	for _, target := range []string{"-", "/dev/stdout", "- --formatter json", "- --formatter csv", "- -s"} {
		run := func(in, line string) string {
			out, exit, errText := runCtl(t, in, append([]string{"--data-dir", dir}, splitWords(line)...)...)
			if exit != 0 {
				t.Fatalf("%s: exit %d, %s", line, exit, errText)
			}
			return out
		}
		exported := run("", "export_definitions --format json "+target)
		var file struct{ Users []any }
		if err := json.Unmarshal([]byte(exported), &file); err != nil || len(file.Users) != 1 {
			t.Errorf("export_definitions %s: %v in %s", target, err, exported)
		}
		run(exported, "import_definitions")
		saved := run("", "backup "+target)
		if _, err := backup.Check(strings.NewReader(saved)); err != nil {
			t.Errorf("backup %s: %v", target, err)
		}
		run(saved, "restore -")
	}
}
