package management

import "strings"

// accessRule reports whether a persona has access to a scope.
type accessRule func(persona, scope) bool

// expectation describes the result of a route or command for a role that has the tag required by
// docs/reference/permissions.md.
type expectation struct {
	needs         accessRule // if it denies access, the request is refused or, if emptyIfDenied is set, the response is empty
	shows         string     // text that the response must contain if and only if shownTo allows it
	shownTo       accessRule // defaults to needs
	input         string     // the query of a GET, the body of another method, or the arguments of a command
	status        int        // the status on success; defaults to 200 for GET and commands, and to 204 otherwise
	emptyIfDenied bool
	// revealsExistence is set if a refusal differs from the response for a missing object, as in RabbitMQ.
	revealsExistence bool
}

// expectations is keyed by route pattern or command name. Routes that docs/reference/permissions.md reserves
// for the administrator tag need no entry.
type expectations map[string][]expectation

// add adds an expectation for commands or routes. A route is a method and a path below /api/.
func (all expectations) add(e expectation, names ...string) {
	for _, name := range names {
		name = strings.Replace(name, " ", " /api/", 1)
		all[name] = append(all[name], e)
	}
}

func allExpectations() expectations {
	all := expectations{}
	all.addClusterRoutes()
	all.addVHostRoutes()
	all.addObjectRoutes()
	all.addMessageRoutes()
	all.addTrashRoutes()
	all.addClientRoutes()
	all.addStreamRoutes()
	all.addMQTTRoutes()
	all.addLinkRoutes()
	all.addCommands()
	return all
}

func (all expectations) addClusterRoutes() {
	all.add(expectation{needs: persona.always},
		"GET auth/attempts/{node}", "GET auth/attempts/{node}/source", "DELETE auth/attempts/{node}", "DELETE auth/attempts/{node}/source",
		"GET cluster-name", "GET deprecated-features", "GET deprecated-features/used", "GET extensions", "GET feature-flags", "GET global-parameters",
		"GET global-parameters/{name}", "DELETE global-parameters/{name}", "GET healthchecks/node", "GET healthchecks/node/{node}", "DELETE login",
		"GET nodes", "GET nodes/{node}", "GET nodes/{node}/memory", "GET nodes/{node}/memory/relative", "GET overview", "GET version",
		"GET warren/findings", "GET warren/groups", "GET warren/administrators", "GET warren/openapi.json", "GET warren/refusals", "GET whoami")
	all.add(expectation{needs: persona.always, input: "disable_stats=true&enable_queue_totals=true"}, "GET overview", "GET vhosts")
	all.add(expectation{needs: persona.always, status: 200}, "POST login")
	all.add(expectation{needs: persona.always, input: `{"value":1}`}, "PUT global-parameters/{name}")
	for _, check := range strings.Fields(`alarms below-node-connection-limit certificate-expiration/{within}/{unit} is-in-service local-alarms
		metadata-store/initialized metadata-store/initialized/with-data node-is-mirror-sync-critical node-is-quorum-critical port-listener/{port}
		protocol-listener/{protocol} reached-target-cluster-size reached-target-cluster-size/{size} ready-to-serve-clients virtual-hosts
		quorum-queues-without-elected-leaders/all-vhosts quorum-queues-without-elected-leaders/all-vhosts/pattern/{pattern}
		quorum-queues-without-elected-leaders/vhost/{vhost} quorum-queues-without-elected-leaders/vhost/{vhost}/pattern/{pattern}`) {
		all.add(expectation{needs: persona.always}, "GET health/checks/"+check)
	}
}

func (all expectations) addVHostRoutes() {
	const vhostField, policy = `"vhost":"{vhost}"`, `{"vhost":"{vhost}","name":"p","pattern":"none","definition":{"max-length":5}}`
	all.add(expectation{needs: persona.always, shows: `"name":"{vhost}"`, shownTo: persona.canListVHost}, "GET vhosts")
	all.add(expectation{needs: persona.canListVHost, shows: `"name":"{vhost}"`}, "GET vhosts/{vhost}")
	all.add(expectation{needs: persona.always, shows: vhostField, shownTo: persona.canListVHost}, "GET vhost-limits")
	all.add(expectation{needs: persona.canListVHost, shows: vhostField}, "GET vhost-limits/{vhost}")
	all.add(expectation{needs: persona.always, shows: vhostField, shownTo: persona.canAccessVHost}, "GET policies", "GET operator-policies")
	all.add(expectation{needs: persona.canAccessVHost, shows: vhostField},
		"GET policies/{vhost}", "GET policies/{vhost}/{name}", "GET operator-policies/{vhost}", "GET operator-policies/{vhost}/{name}")
	all.add(expectation{needs: persona.always, shows: vhostField, shownTo: persona.canSetPolicies}, "GET parameters", "GET parameters/{component}")
	all.add(expectation{needs: persona.canSetPolicies, shows: vhostField}, "GET parameters/{component}/{vhost}", "GET parameters/{component}/{vhost}/{name}")
	all.add(expectation{needs: persona.canSetPolicies}, "DELETE parameters/{component}/{vhost}/{name}", "DELETE policies/{vhost}/{name}")
	all.add(expectation{needs: persona.canSetPolicies, input: `{"value":{"max-queues":98}}`}, "PUT parameters/{component}/{vhost}/{name}")
	all.add(expectation{needs: persona.canSetPolicies, input: policy}, "PUT policies/{vhost}/{name}")
	all.add(expectation{needs: persona.canSetPolicies, input: policy, status: 200}, "POST warren/policies/preview")

	all.add(expectation{needs: persona.always, shows: vhostField, shownTo: persona.canAdminister}, "GET permissions", "GET topic-permissions")
	all.add(expectation{needs: persona.canAdminister, shows: "{user}"}, "GET permissions/{vhost}/{user}", "GET topic-permissions/{vhost}/{user}",
		"GET vhosts/{vhost}/permissions", "GET vhosts/{vhost}/topic-permissions")
	all.add(expectation{needs: persona.canAdminister, input: `{"exchange":"amq.topic","configure":"","write":"","read":".*","value":98}`},
		"PUT permissions/{vhost}/{user}", "PUT topic-permissions/{vhost}/{user}", "PUT vhost-limits/{vhost}/{limit}", "DELETE vhost-limits/{vhost}/{limit}",
		"DELETE permissions/{vhost}/{user}", "DELETE topic-permissions/{vhost}/{user}", "DELETE topic-permissions/{vhost}/{user}/{exchange}")

	all.add(expectation{needs: persona.always, shows: "{first}.q", shownTo: persona.canAudit}, "GET warren/changes")
	all.add(expectation{needs: persona.always, shows: "{first}.idle", shownTo: persona.canAudit}, "GET warren/acceptances")
	all.add(expectation{needs: persona.canAdminister, input: `{"kind":"no_consumer","vhost":"{vhost}","object":"{first}.idle"}`, status: 200}, "POST warren/acceptances")
	all.add(expectation{needs: persona.canAdminister}, "DELETE warren/acceptances/{acceptance}")
	all.add(expectation{needs: persona.always, input: "since=2000-01-01&limit=5000"}, "GET warren/timeline")
	all.add(expectation{needs: persona.canAccessVHost, shows: "{first}.q", shownTo: persona.canAudit, input: "vhost={vhost}&kind=change&since=2000-01-01&limit=5000"}, "GET warren/timeline")
	all.add(expectation{needs: persona.canAccessVHost, input: "vhost={vhost}&id=none"}, "GET warren/find-message")
	all.add(expectation{needs: persona.always, shows: "vhost-limits:{vhost}", shownTo: persona.canSeeClients, input: "vhost={vhost}"}, "GET warren/changes")
	all.add(expectation{needs: persona.canAudit, shows: `"has_access":true`, input: "vhost={vhost}&user={user}&name={first}.q"}, "GET warren/access")
	all.add(expectation{
		needs: func(r persona, p scope) bool { return r.canAccessVHost(p) && !r.external }, input: "vhost={vhost}&name={first}.q",
	}, "GET warren/access")
	all.add(expectation{needs: persona.canTrace, shows: "{first}.q", input: "vhost={vhost}&exchange={first}.y"}, "GET warren/route")
}

func (all expectations) addObjectRoutes() {
	const toQueue, toExchange = "bindings/{vhost}/e/{source}/q/{queue}", "bindings/{vhost}/e/{source}/e/{destination}"
	all.add(expectation{needs: persona.always, shows: "{first}.q", shownTo: persona.canSeeObjects}, "GET queues", "GET queues/detailed", "GET bindings")
	all.add(expectation{needs: persona.canAccessVHost, shows: "{first}.q", shownTo: persona.canSeeObjects}, "GET queues/{vhost}", "GET bindings/{vhost}", "GET warren/map/{vhost}")
	all.add(expectation{needs: persona.canAccessVHost, shows: "{first}.q", shownTo: persona.canSeeObjects, input: "page=1&sort=messages"}, "GET queues/{vhost}")
	all.add(expectation{needs: persona.always, shows: "{first}.x", shownTo: persona.canSeeObjects}, "GET exchanges")
	all.add(expectation{needs: persona.canAccessVHost, shows: "{first}.x", shownTo: persona.canSeeObjects}, "GET exchanges/{vhost}")
	all.add(expectation{needs: persona.canSeeObjects, shows: "{first}."},
		"GET queues/{vhost}/{queue}", "GET exchanges/{vhost}/{exchange}", "GET "+toQueue+"/{key}", "GET "+toExchange+"/{key}")
	all.add(expectation{needs: persona.canSeeObjects, shows: "{first}.", emptyIfDenied: true},
		"GET queues/{vhost}/{queue}/bindings", "GET exchanges/{vhost}/{exchange}/bindings/source", "GET "+toQueue, "GET "+toExchange)
	all.add(expectation{needs: persona.canSeeObjects, emptyIfDenied: true}, "GET exchanges/{vhost}/{exchange}/bindings/destination")
	all.add(expectation{needs: persona.canSeeObjects}, "GET queues/quorum/{vhost}/{queue}/status")
	all.add(expectation{needs: persona.canSeeObjects, input: `{"action":"sync"}`}, "POST queues/{vhost}/{queue}/actions")
	all.add(expectation{needs: persona.canUseObjects}, "DELETE queues/{vhost}/{queue}", "DELETE exchanges/{vhost}/{exchange}", "DELETE "+toQueue+"/{key}", "DELETE "+toExchange+"/{key}")
	all.add(expectation{needs: persona.canUseObjects, input: `{"durable":true,"arguments":{"x-queue-type":"quorum"}}`}, "PUT queues/{vhost}/{queue}")
	all.add(expectation{needs: persona.canUseObjects, input: `{"durable":true,"type":"x-delayed-message","arguments":{"x-delayed-type":"direct"}}`}, "PUT exchanges/{vhost}/{exchange}")
	all.add(expectation{needs: persona.canUseObjects, input: `{"partitions":1}`}, "PUT stream/super-streams/{vhost}/{name}")
	all.add(expectation{needs: persona.canUseObjects, input: `{"routing_key":"k"}`, status: 201}, "POST "+toQueue, "POST "+toExchange)
}

func (all expectations) addMessageRoutes() {
	const queue, delayed = "warren/queues/{vhost}/{queue}/", "warren/delayed/{vhost}/{exchange}"
	all.add(expectation{needs: persona.canListVHost}, "GET aliveness-test/{vhost}")
	all.add(expectation{needs: persona.canUseObjects, input: `{"routing_key":"none","properties":{},"payload":"","payload_encoding":"string"}`, status: 200},
		"POST exchanges/{vhost}/{exchange}/publish")
	all.add(expectation{needs: persona.canUseObjects, shows: "{first}.text", input: `{"count":1,"ackmode":"ack_requeue_true","encoding":"auto"}`, status: 200},
		"POST queues/{vhost}/{queue}/get")
	all.add(expectation{needs: persona.canUseObjects, shows: "{first}.text"}, "GET "+queue+"messages", "GET "+queue+"messages/{position}")
	all.add(expectation{needs: persona.canUseObjects, input: "by=tenant"}, "GET "+queue+"counts")
	all.add(expectation{needs: persona.canUseObjects, input: "close=true"}, "GET "+queue+"tail", "GET warren/exchanges/{vhost}/{exchange}/tail")
	all.add(expectation{needs: persona.canUseObjects, shows: "{first}.key"}, "GET "+delayed)
	all.add(expectation{needs: persona.canAccessVHost}, "GET warren/waiting/{vhost}")
	all.add(expectation{needs: persona.canUseObjects, status: 200}, "DELETE warren/waiting/{vhost}/{queue}")
	all.add(expectation{needs: persona.canUseObjects}, "PUT warren/queues/{vhost}/{queue}/pause", "DELETE warren/queues/{vhost}/{queue}/pause")
	all.add(expectation{needs: persona.canUseObjects, input: `{"set":{"x-queue-version":2}}`, status: 200}, "POST "+queue+"change")
	all.add(expectation{needs: persona.canUseObjects}, "POST "+queue+"finish-change")
	all.add(expectation{needs: persona.canUseObjects}, "DELETE queues/{vhost}/{queue}/contents", "DELETE "+delayed+"/{position}", "POST "+delayed+"/{position}/send")
	all.add(expectation{needs: persona.canUseObjects}, "GET "+queue+"scheduled", "DELETE "+queue+"scheduled/{position}", "POST "+queue+"scheduled/{position}/send")
	for _, to := range []string{`{"queue":"{first}.idle"}`, `{"exchange":"{first}.y"}`} {
		all.add(expectation{needs: persona.canUseObjects, input: `{"search":"no such text","to":` + to + `}`, status: 200}, "POST "+queue+"moves")
	}
	all.add(expectation{needs: persona.canUseObjects, input: `{"exchange":"","routing_key":"{queue}"}`, status: 200}, "POST "+queue+"messages/{position}/resend")
	all.add(expectation{needs: persona.always}, "GET warren/dead-letters")
	all.add(expectation{needs: persona.canAccessVHost}, "GET warren/dead-letters/{vhost}")
	all.add(expectation{needs: persona.always, shows: "{first}.q", shownTo: persona.canSeeObjects}, "GET warren/moves")
	all.add(expectation{needs: persona.canSeeObjects, shows: "{first}.q"}, "GET warren/moves/{id}")
	all.add(expectation{needs: persona.canUseObjects}, "DELETE warren/moves/{id}")
}

func (all expectations) addTrashRoutes() {
	all.add(expectation{needs: persona.always, shows: "{first}.gone", shownTo: persona.canSeeObjects}, "GET warren/trash")
	all.add(expectation{needs: persona.always, shows: "{first}.gone", shownTo: persona.canSeeObjects, input: "vhost={vhost}"}, "GET warren/trash")
	all.add(expectation{needs: persona.canSeeObjects, shows: "{first}.gone"}, "GET warren/trash/{entry}")
	all.add(expectation{needs: persona.canSeeObjects}, "DELETE warren/trash/{entry}")
	all.add(expectation{needs: persona.always}, "DELETE warren/trash")
	all.add(expectation{needs: persona.canUseObjects, input: `{"dry_run":true}`, status: 200}, "POST warren/trash/{entry}/undo")
	all.add(expectation{needs: persona.canUseObjects, input: `{"since":0,"until":1}`, status: 200}, "POST warren/queues/{vhost}/{queue}/replay")
	all.add(expectation{needs: persona.canUseObjects, input: `{"since":0,"until":1,"to":"{first}.idle"}`, status: 200}, "POST warren/queues/{vhost}/{queue}/replay")
}

func (all expectations) addClientRoutes() {
	all.add(expectation{needs: persona.always, shows: "{user}", shownTo: persona.canSeeClients},
		"GET connections", "GET channels", "GET consumers", "GET connections/username/{user}", "GET connections/{name}/channels")
	all.add(expectation{needs: persona.canAccessVHost, shows: "{user}", shownTo: persona.canSeeClients}, "GET vhosts/{vhost}/connections", "GET vhosts/{vhost}/channels")
	all.add(expectation{needs: persona.canListVHost, shows: "{user}", shownTo: persona.canSeeClients}, "GET consumers/{vhost}")
	all.add(expectation{needs: persona.canSeeClients, shows: "{user}", revealsExistence: true}, "GET connections/{name}", "GET channels/{name}")
	all.add(expectation{needs: persona.canSeeClients, status: 400, revealsExistence: true}, "GET connections/{name}/sessions")
	all.add(expectation{needs: persona.canAdminister, revealsExistence: true}, "DELETE connections/{name}")
	all.add(expectation{needs: persona.canAdminister, emptyIfDenied: true}, "DELETE connections/username/{user}")
}

func (all expectations) addStreamRoutes() {
	const connection, stream = "stream/connections/{vhost}/{connection}", "warren/streams/{vhost}/{stream}/"
	all.add(expectation{needs: persona.always, shows: "{user}", shownTo: persona.canSeeClients}, "GET stream/connections", "GET stream/publishers", "GET stream/consumers")
	all.add(expectation{needs: persona.canListVHost, shows: "{user}", shownTo: persona.canSeeClients},
		"GET stream/connections/{vhost}", "GET stream/publishers/{vhost}", "GET stream/consumers/{vhost}")
	all.add(expectation{needs: func(r persona, p scope) bool { return r.isMonitor() || r.canSeeObjects(p) }, shows: "{user}", shownTo: persona.canSeeClients},
		"GET stream/publishers/{vhost}/{stream}", "GET stream/consumers/{vhost}/{stream}")
	all.add(expectation{needs: persona.canSeeClients, shows: "{user}", revealsExistence: true}, "GET "+connection, "GET "+connection+"/publishers", "GET "+connection+"/consumers")
	all.add(expectation{needs: persona.canAdminister, revealsExistence: true}, "DELETE "+connection)
	all.add(expectation{needs: persona.canUseObjects, shows: "{first}.name"}, "GET stream/{vhost}/{stream}/tracking")
	all.add(expectation{needs: persona.canUseObjects, shows: "{first}.text"}, "GET "+stream+"messages")
	all.add(expectation{needs: persona.canSeeObjects, shows: "{user}", shownTo: persona.canSeeClients}, "GET "+stream+"readers")
}

func (all expectations) addMQTTRoutes() {
	const sessions, retained = "warren/mqtt/sessions/{vhost}", "warren/mqtt/retained/{vhost}"
	canUseTopics := func(r persona, p scope) bool { return p.vhost != "farvh" && !r.isRestricted() }
	all.add(expectation{needs: persona.canAudit, shows: "{user}"}, "GET "+sessions)
	all.add(expectation{needs: persona.canAdminister}, "DELETE "+sessions+"/{client_id}")
	all.add(expectation{needs: func(_ persona, p scope) bool { return p.vhost != "farvh" }, shows: "retained text", shownTo: canUseTopics}, "GET "+retained)
	all.add(expectation{needs: canUseTopics}, "DELETE "+retained+"/{topic}")
}

func (all expectations) addLinkRoutes() {
	const vhostField = `"vhost":"{vhost}"`
	canSeeLinks := func(r persona, p scope) bool { return r.canAudit(p) || r.canSetPolicies(p) }
	all.add(expectation{needs: persona.always, shows: vhostField, shownTo: persona.canAudit}, "GET shovels", "GET federation-links")
	all.add(expectation{needs: persona.canAudit, shows: vhostField}, "GET shovels/{vhost}", "GET shovels/vhost/{vhost}/{name}", "GET federation-links/{vhost}")
	all.add(expectation{needs: persona.always}, "GET federation-links/state/down")
	all.add(expectation{needs: persona.canAudit}, "GET federation-links/{vhost}/state/down")
	all.add(expectation{needs: persona.always, shows: vhostField, shownTo: canSeeLinks}, "GET warren/links")
	all.add(expectation{needs: persona.canAccessVHost, shows: vhostField, shownTo: canSeeLinks}, "GET warren/links/{vhost}")
	all.add(expectation{needs: persona.canSetPolicies}, "DELETE shovels/vhost/{vhost}/{name}", "DELETE shovels/vhost/{vhost}/{name}/restart",
		"DELETE federation-links/vhost/{vhost}/{link}/{node}/restart", "POST warren/links/{vhost}/{link}/restart")
}

func (all expectations) addCommands() {
	all.add(expectation{needs: persona.canAccessVHost}, "doctor")
	all.add(expectation{needs: persona.canAccessVHost, shows: "{first}.idle", shownTo: persona.canAudit}, "list_acceptances")
	all.add(expectation{needs: persona.canAdminister, input: "no_consumer {first}.idle"}, "accept_finding")
	all.add(expectation{needs: persona.canAdminister, input: "{acceptance}"}, "withdraw_acceptance")
	all.add(expectation{needs: persona.canAccessVHost, shows: "{first}.q", shownTo: persona.canSeeObjects}, "list_queues", "list_removals", "list_bindings")
	all.add(expectation{needs: persona.canAccessVHost, shows: "{first}.q", shownTo: persona.canSeeObjects, input: "name message_bytes"}, "list_queues")
	all.add(expectation{needs: persona.canSeeObjects, shows: "{first}.q", input: "{first}.q"}, "list_removals")
	all.add(expectation{needs: persona.canAccessVHost}, "timeline")
	all.add(expectation{needs: persona.canAccessVHost, input: "none"}, "find_message")
	all.add(expectation{needs: persona.canAccessVHost, shows: "{first}.x", shownTo: persona.canSeeObjects}, "list_exchanges")
	all.add(expectation{needs: persona.canAccessVHost, shows: "{vhost}-policy"}, "list_policies", "list_operator_policies")
	all.add(expectation{needs: persona.canAccessVHost, shows: "max-queues"}, "list_vhost_limits")
	all.add(expectation{needs: func(r persona, _ scope) bool { return r.isAdmin() }, input: "--global"}, "list_vhost_limits")
	all.add(expectation{needs: persona.canAdminister, shows: "{user}"}, "list_permissions", "list_topic_permissions")
	all.add(expectation{needs: persona.canAdminister, input: "{user} a b .*"}, "set_permissions")
	all.add(expectation{needs: persona.canAdminister, input: "{user} amq.topic b c"}, "set_topic_permissions")
	all.add(expectation{needs: persona.canAdminister, input: "{user}"}, "clear_permissions", "clear_topic_permissions")
	all.add(expectation{needs: persona.canAdminister, input: `{name} none {"max-length":6}`}, "set_policy")
	all.add(expectation{needs: persona.canAdminister, input: "{name}"}, "clear_policy")
	all.add(expectation{needs: persona.canAdminister, input: `{"max-queues":98}`}, "set_vhost_limits")
	all.add(expectation{needs: persona.canAdminister}, "clear_vhost_limits")
	all.add(expectation{needs: persona.canAccessVHost, shows: "{first}.gone", shownTo: persona.canSeeObjects}, "list_trash")
	all.add(expectation{needs: persona.canSeeObjects, input: "{entry}"}, "undo", "empty_trash")
	all.add(expectation{needs: persona.canSeeObjects, input: "{first}.q --since=0s"}, "replay")
	all.add(expectation{needs: persona.canSeeObjects, input: "{first}.q --durable=true"}, "change_queue")
	all["standby status"] = []expectation{{needs: persona.always, shows: `"role":"primary"`}}
}

// adminOnlyCommands are refused to every other role.
const adminOnlyCommands = `
add_user add_vhost allow_join authenticate_user await_online_nodes await_online_quorum_plus_one await_startup backup cancel_delayed_message
cancel_scheduled_message list_scheduled_messages send_scheduled_message
cancel_move change_password check_if_node_is_quorum_critical clear_global_parameter clear_old_password clear_operator_policy clear_parameter
clear_password clear_user_limits close_all_connections close_all_user_connections close_connection cluster_status delete_queue delete_user
delete_vhost disable_vhost_deletion_protection drain enable_vhost_deletion_protection environment explain_access export_definitions force_gc
forget_cluster_node hash_password import_definitions list_changes list_channels list_connections list_consumers list_delayed_messages
list_global_parameters list_messages list_moves list_old_passwords list_parameters list_unresponsive_queues list_user_limits list_user_permissions
list_user_topic_permissions list_users list_vhosts move_messages move_queue pause_queue resume_queue peek ping post_upgrade preview_policy purge_queue rebalance reload_tls
report restore revive send_delayed_message set_cluster_name set_disk_free_limit set_global_parameter set_log_level set_operator_policy set_parameter
set_permissions_globally set_replicas set_user_limits set_user_tags set_vhost_tags set_vm_memory_high_watermark shrink shutdown start_app status stop
accept_restore join_cluster reset force_reset hold_feature_level release_feature_level standby_follow standby_promote standby_handover standby_unpair
drop_waiting_messages list_waiting_messages preview_clear_policy set_trash_retention
stop_app tail trace_off trace_on trace_route update_vhost_metadata version wait why
activate_stream_consumer list_plugins list_stomp_connections reload_plugins
delete_mqtt_session delete_retained_messages list_mqtt_connections list_mqtt_sessions list_retained_messages
delete_shovel federation_status restart_federation_link restart_shovel shovel_status
add_super_stream delete_super_stream list_stream_consumer_groups list_stream_group_consumers
list_stream_connections list_stream_consumers list_stream_publishers list_stream_tracking reset_offset stream_status`
