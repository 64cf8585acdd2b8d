package sim

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"warren/management/command"
	"warren/mq/queuearg"
	"warren/test/harness/fault"
	"warren/test/sim/queue/ops"
	"warren/test/sim/schedule"
	standbyops "warren/test/sim/standby/ops"
)

// coverageSeeds is the number of schedules that together must contain every feature.
const coverageSeeds = 1000

// exemptions lists the features that the queue generator does not produce, by reason.
func exemptions() map[string][]string {
	return map[string][]string{
		"the broker refuses it as not implemented": {
			"x-member-placement-tag", "x-consumer-disconnected-timeout",
		},
		"the stream schedules generate it": {
			"x-max-age", "x-stream-max-segment-size-bytes", "x-stream-filter-size-bytes", "policy max-age", "x-stream-offset",
			"x-stream-filter", "x-stream-filter-value", "x-stream-match-unfiltered", "x-stream-automatic-offset-tracking",
			"command reset_offset",
		},
		"the stream schedules set it by its argument only": {"policy stream-max-segment-size-bytes", "policy stream-filter-size-bytes"},
		"it changes no stream's replicas":                  {"x-initial-cluster-size", "policy initial-cluster-size"},
		"the stream schedules create super streams by the stream protocol, and delete them with their vhost": {
			"x-super-stream", "x-stream-partition-order", "command add_super_stream", "command delete_super_stream",
		},
		"it belongs to the conversion from and to AMQP 1.0, of which the model checks the body, the routing and the deaths": {
			"x-basic-delivery-mode", "x-basic-expiration", "x-basic-priority", "x-basic-type", "x-cc", "x-correlation-id", "x-exchange",
			"x-message-id", "x-opt-deaths", "x-opt-rabbitmq-received-time", "x-routing-key", "x-stream-error",
			"x-original-stream-error",
		},
		"it is an annotation of the outcome modified, to which the clients add only their own": {"x-opt-delivery-time"},
		"it is accepted and has no effect": {
			"policy ha-mode", "policy ha-params", "policy ha-sync-mode", "policy ha-sync-batch-size",
			"policy ha-promote-on-shutdown", "policy ha-promote-on-failure", "policy target-group-size", "command post_upgrade",
		},
		"the standby schedules run it when a restored cluster asks for it": {"command accept_restore"},
		"the standby schedules raise a disk alarm with it":                 {"command set_disk_free_limit"},
		"simulated nodes have one build; test/faults/upgrade holds the level between two": {
			"command hold_feature_level", "command release_feature_level",
		},
		"the link schedules generate it, some of it through the HTTP API": {
			"policy federation-upstream", "exchange x-federation-upstream", "x-federation-upstream",
			"x-max-hops", "x-downstream-name", "x-downstream-vhost", "x-received-from", "x-bound-from", "x-internal-purpose", "x-link-offset-name",
			"command restart_shovel", "command delete_shovel", "command restart_federation_link", "command set_parameter", "command clear_parameter",
		},
		"the job schedules generate it":                            {"x-schedule", "x-schedule-id", "x-schedule-cancel", "x-schedule-due"},
		"only unit and integration tests have it":                  {"x-schedule-zone", "command cancel_scheduled_message", "command send_scheduled_message"},
		"the undo schedules generate it":                           {"x-keep-acknowledged", "policy keep-acknowledged", "x-replayed-from"},
		"the schedules with changes generate it":                   {"command change_queue"},
		"the schedules in lockstep generate it":                    {"command drop_waiting_messages"},
		"it selects upstreams as the key federation-upstream does": {"policy federation-upstream-set", "policy federation-upstream-pattern"},
		"the broker writes this header": {
			"x-acquired-count", "x-delivery-count", "x-death", "x-first-death-exchange", "x-first-death-queue", "x-first-death-reason",
			"x-last-death-exchange", "x-last-death-queue", "x-last-death-reason", "x-original-cc",
		},
		"the broker writes it for the publishes and subscriptions of the MQTT schedules": {
			"x-mqtt", "x-mqtt-filter", "x-mqtt-no-local", "x-mqtt-subscription-opts", "x-binding-key",
		},
		"the MQTT schedules have no response topics and no operator": {
			"x-reply-to-topic", "command delete_mqtt_session", "command delete_retained_messages",
		},
		"it is a synonym of CONNECT":   {"STOMP STOMP"},
		"schedules name their queues":  {"x-name-prefix"},
		"only its default is accepted": {"x-stream-initial-offset"},
		"it changes no state": {
			"command report", "command ping", "command await_startup", "command wait", "command version", "command await_online_nodes",
			"command authenticate_user", "command hash_password", "command export_definitions",
		},
		"it changes nothing that a message or a login depends on": {
			"command set_cluster_name", "command set_log_level", "command set_global_parameter", "command clear_global_parameter",
			"command set_vhost_tags", "command enable_vhost_deletion_protection", "command disable_vhost_deletion_protection",
			"command accept_finding", "command withdraw_acceptance",
		},
		"the restart faults stop nodes in the same way":            {"command stop", "command shutdown"},
		"close_all_connections closes connections in the same way": {"command close_connection"},
		"it repeats the operation of set_permissions":              {"command set_permissions_globally"},
		"it sends the operation of add_vhost":                      {"command update_vhost_metadata"},
		"drain turns clients away in the same way":                 {"command stop_app", "command start_app"},
		"they change only a node that is alone, and the simulator's clusters form by configuration": {
			"command reset", "command force_reset", "command join_cluster",
		},
		"simulated nodes read no configuration files": {"command reload_plugins"},
		"simulated nodes have no TLS, and share their memory and disk": {
			"command reload_tls", "command set_vm_memory_high_watermark",
		},
		"the model has no limits of users and no second password": {
			"command set_user_limits", "command clear_user_limits", "command clear_old_password",
		},
	}
}

// TestGeneratorCoversAllFeatures fails if a feature of the broker is neither generated nor exempted.
func TestGeneratorCoversAllFeatures(t *testing.T) {
	existing, produced, exempt := existingFeatures(t), producedFeatures(), map[string]bool{}
	for _, names := range exemptions() {
		for _, name := range names {
			exempt[name] = true
			if !slices.Contains(existing, name) || produced[name] {
				t.Errorf("%s is exempt, but it does not exist or is generated: remove the exemption", name)
			}
		}
	}
	for _, name := range existing {
		if !produced[name] && !exempt[name] {
			t.Errorf("%s is never generated: give its row in mq/queuearg Samples, add it to test/sim/queue/ops and test/sim/queue/model, or exempt it by name", name)
		}
	}
}

// TestChangesCoverAllArguments fails if an argument of classic and quorum queues can change, but is never set or unset.
func TestChangesCoverAllArguments(t *testing.T) {
	set, unset := map[string]bool{}, map[string]bool{}
	for seed := range uint64(coverageSeeds / 4) {
		for _, s := range schedule.StepsOf[*ops.Step](schedule.WithChanges(seed)) {
			for name := range s.Args {
				set[name] = set[name] || s.Op == ops.ChangeQueue
			}
			for _, name := range s.Unset {
				unset[name] = true
			}
		}
	}

	for row := range queuearg.All() {
		isAccepted := row.IsArgument() && (row.Support == queuearg.Supported || row.Support == queuearg.Ignored)
		if isAccepted && row.Fixed == "" && !(set[row.Name] && unset[row.Name]) {
			t.Errorf("%s is not both set and unset by a change: give its row in mq/queuearg Samples", row.Name)
		}
	}
}

// existingFeatures reads the broker's source. Arguments, headers and most exchange types begin with "x-".
func existingFeatures(t *testing.T) (features []string) {
	extension := regexp.MustCompile(`^x-[a-z-]*[a-z]$`)
	labelPrefixes := map[string]string{"exchange.New": "exchange ", "stomp.handleFrame": "STOMP ", "stomp.parseConsumer": "STOMP ack:"}
	for _, file := range slices.Concat(sourceFiles(t, "../../broker"), sourceFiles(t, "../../mq"), sourceFiles(t, "../../frontend/stomp")) {
		ast.Inspect(file, func(n ast.Node) bool {
			if text, ok := stringLiteral(n); ok && extension.MatchString(text) {
				features = append(features, text)
			}
			if f, ok := n.(*ast.FuncDecl); ok {
				if name := file.Name.Name + "." + f.Name.Name; labelPrefixes[name] != "" {
					features = append(features, caseLabels(f, labelPrefixes[name])...)
					delete(labelPrefixes, name)
				}
			}
			return true
		})
	}
	if len(labelPrefixes) > 0 {
		t.Fatalf("functions not found, update this test: %v", labelPrefixes)
	}
	for row := range queuearg.All() {
		if row.Policy != queuearg.NoPolicy {
			features = append(features, "policy "+row.Key())
		}
	}
	for _, c := range command.All() {
		if c.Changes() {
			features = append(features, "command "+c.Name)
		}
	}
	for _, kind := range fault.Kinds() {
		features = append(features, "fault "+string(kind))
	}
	slices.Sort(features)
	return slices.Compact(features)
}

func sourceFiles(t *testing.T, dir string) (files []*ast.File) {
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		files = append(files, file)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func caseLabels(f *ast.FuncDecl, prefix string) (labels []string) {
	ast.Inspect(f, func(n ast.Node) bool {
		if clause, ok := n.(*ast.CaseClause); ok {
			for _, label := range clause.List {
				text, _ := stringLiteral(label) // a label that is not a literal appears as a feature without a name
				labels = append(labels, prefix+text)
			}
		}
		return true
	})
	return labels
}

func stringLiteral(n ast.Node) (string, bool) {
	literal, ok := n.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return "", false
	}
	text, err := strconv.Unquote(literal.Value)
	return text, err == nil
}

func producedFeatures() map[string]bool {
	// The undo schedules use the routes of the HTTP API that do the same.
	produced := map[string]bool{"command undo": true, "command replay": true, "command empty_trash": true, "command set_trash_retention": true}
	for seed := range uint64(coverageSeeds) {
		for _, s := range schedule.StepsOf[*standbyops.Step](schedule.WithStandby(seed)) {
			produced["command standby "+string(s.Op)] = true
		}
		generated := schedule.Default(seed)
		for _, f := range schedule.StepsOf[*schedule.Fault](generated) {
			produced["fault "+string(f.Fault.Kind)] = true
			for _, verb := range f.Fault.Kind.Commands() {
				produced["command "+verb] = true
			}
		}
		for _, s := range schedule.StepsOf[*ops.Step](generated) {
			if c := generated.Clients[s.Client]; c.STOMP != "" {
				maps.Copy(produced, stompFeatures(c, *s))
			}
			prefix := ""
			if s.Op == ops.SetPolicy || s.Op == ops.SetOperatorPolicy {
				prefix = "policy "
			}
			for key := range s.Args {
				produced[prefix+key] = true
			}
			produced["command "+string(s.Op)], produced[s.Type], produced["exchange "+s.Type] = true, true, true
			for header := range s.Message.Headers() {
				produced[header] = true
			}
		}
	}
	return produced
}

// stompFeatures returns the frames, modes and headers that a step of a STOMP client uses.
func stompFeatures(c ops.Client, s ops.Step) map[string]bool {
	subscribes, settles := s.Op == ops.Consume, func(settlement ops.Settlement) bool { return slices.Contains(s.Settlements, settlement) }
	used := map[string]bool{
		"STOMP CONNECT":               true,
		"STOMP SEND":                  s.Op == ops.Publish,
		"STOMP SUBSCRIBE":             subscribes,
		"STOMP UNSUBSCRIBE":           s.Op == ops.Cancel,
		"STOMP ACK":                   settles(ops.Ack),
		"STOMP NACK":                  settles(ops.Reject) && settles(ops.Requeue),
		"STOMP BEGIN":                 c.Transactional,
		"STOMP COMMIT":                c.Transactional && s.Op == ops.Commit,
		"STOMP ABORT":                 c.Transactional && s.Op == ops.Rollback,
		"STOMP DISCONNECT":            s.Op == ops.CloseConnection,
		"STOMP ack:auto":              subscribes && s.NoAck,
		"STOMP ack:client":            subscribes && s.Cumulative,
		"STOMP ack:client-individual": subscribes && !s.NoAck && !s.Cumulative,
		"x-queue-name":                s.SubscribesToExchange(),
	}
	maps.DeleteFunc(used, func(_ string, uses bool) bool { return !uses })
	return used
}
