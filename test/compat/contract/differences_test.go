package contract

import "regexp"

// variableFields matches fields that differ from run to run, or from machine to machine: only
// their type is compared.
var variableFields = regexp.MustCompile(`_details\.|_stats\.|churn_rates\.|(^|[.\]])(` +
	`leader|members|online|.*_at|.*_since|timestamp|.*_timestamp|uptime|os_pid|peer_port|port|sock_.*|default_queue_type|description|ip_address` +
	`|mem_.*|disk_.*|fd_.*|sockets_.*|proc_.*|processors|run_queue|context_switches|gc_.*|.*_bytes|bytes|memory|.*_version|.*_oct|.*_cnt|.*_pend` +
	`|(queue|channel|connection)_(created|declared|deleted|closed)|password_hash|db_dir|log_files|config_files|ok|user_who_performed_action` +
	`|product_name|reason|consumer_(timeout|capacity|utilisation)|exchanges|filtered_count|total_count|page_count|message_count` +
	`|Term|Machine_Version|Raft_State|Commit_Index|Last_.*` +
	`)(\[\])?$|^$|^memory\.|metrics_gc_queue_length`)

// ignoredFields matches fields that describe Erlang internals and are not part of the contract.
var ignoredFields = regexp.MustCompile(`(^|[.\]])(` +
	`garbage_collection|reductions|reductions_details|cached_segments|pending_raft_commands|ra_open_file_metrics|open_files|storage_version` +
	`|crypto_lib_version|socket_opts|cowboy_opts|ssl_opts|contexts|cluster_links|ets_tables_memory|applications|net_ticktime` +
	`)$`)

// A difference is a known, deliberate deviation from RabbitMQ.
type difference struct {
	request string // regular expressions for the request and for the field or header
	field   string
	reason  string
}

const (
	matchAll  = `.*`
	allFields = `\S*` // excludes the status and headers
)

var differences = []difference{
	// Only in RabbitMQ.
	{matchAll, `(.*[.\]])?(message_bytes_dlx|messages_(dlx|delayed|active_priorities|by_priority.*|.*_ram|ready_returned))`, "messages are not counted by kind"},
	{`GET /api/queues/contract(/orders)?`, `(\[\]\.)?head_message_timestamp`, "queues of all types show the same fields"},
	{`GET /api/queues/contract/orders`, `(exclusive|single_active)_consumer_tag`, "RabbitMQ calls the first consumer of any quorum queue the single active one"},
	{`GET /api/queues/(contract|detailed)`, `\[\]\.(exclusive|single_active)_consumer_tag`, "lists do not ask all nodes for their consumers"},
	{`GET /api/queues/contract/orders`, `message(s_ram|_bytes.*)`, "RabbitMQ's quorum queues count part of the message header; Warren keeps bodies in memory while there is capacity"},
	{`GET /api/vhosts/(a%2Fb%20c|contract-2)`, `(messages|recv_oct|send_oct).*`, "zero counters are reported too"},
	{matchAll, `(.*[.\]])?(publishers|delayed_retry)`, "not measured"},
	{matchAll, `(.*[.\]])?idle_since`, "queues report idle_since after 5 to 10 s without use; channels never do"},
	{matchAll, `(.*[.\]])?owner_pid_details.*`, "an exclusive queue belongs to a session, which does not record its connection"},
	{`GET /api/users/admin/queues`, matchAll, "see owner_pid_details"},
	{matchAll, `(.*[.\]])?(recv|send)_cnt`, "bytes are counted, and packets are not"},
	{`GET /api/auth/attempts/.*`, matchAll, "login attempts are reported as metrics instead"},
	{`GET /api/(feature-flags|deprecated-features).*`, `.*\.(callbacks.*|desc|doc_url|provided_by|require_level|stability)`, "the entries are listed for tools, and all have the same details"},
	{`GET /api/nodes`, `.*(config_files|log_files|auth_mechanisms).*`, "a node does not name its configuration files, and has other mechanisms"},
	{`GET /api/(global-parameters|definitions).*`, `(global_parameters)?\[\]\.(name|value)`, "there are no cluster_tags"},
	{`GET /api/?`, matchAll, "Warren does not serve RabbitMQ's API description"},
	{`.*node-is-quorum-critical`, matchAll, "the test cluster has three nodes instead of one"},
	{`.*replicas/on/\{node\}/grow.*`, matchAll, "the request succeeds as a no-op, because a failing hook would stop an upgrade"},

	{`GET /api/overview.*`, `message_stats\.disk_.*`, "Warren treats the message files on disk as a cache"},
	{`GET /api/nodes`, `\[\]\.(context_switches|gc_.*|io_.*|mnesia_.*|msg_store_.*|queue_index_.*)_details.*`, "Warren reports no rates for these counters"},

	// Links.
	{`GET /api/(shovels|federation-links)/.*`, `(\[\]\.)?(forwarded|pending|backlog|exactly_once|in_doubt|last_error.*)`, "Warren also reports the progress of links"},
	{`GET /metrics.*`, `rabbitmq_(federation_links|shovel_dynamic)`, "without links, Warren reports 0 and RabbitMQ omits the metrics"},
	{`GET /api/federation-links/contract`, `\[\]\.(id|local_connection)`, "IDs are opaque, and there is no Erlang process"},
	{`GET /api/shovels/vhost/contract/s`, `(src|dest)_.*|blocked_status|node|remaining.*|state|timestamp|type`, "a single shovel also has its status"},

	// Prometheus metrics.
	{`GET /metrics.*`, `rabbitmq_((build|identity)_info|process_.*|(detailed_)?channel_prefetch|alarms_.*|global_publishers|memory_.*)`, "Warren has more labels, types and process metrics, does not count publishers by kind, and reports Go's memory categories"},
	{`GET /metrics.*`, `rabbitmq_(detailed_)?queue_disk_.*`, "Warren treats the message files on disk as a cache"},
	{`GET /metrics as nobody`, `rabbitmq_queue_(messages_(.*ram.*|persistent_bytes)|consumer_utilisation|process_memory_bytes)`, "these sums would visit every idle queue; see warren_body_memory_bytes"},
	{`GET /metrics.*`, `rabbitmq_(detailed_)?connection_.*_packets.*`, "packets are not counted"},
	{`GET /metrics/detailed\?family=queue_delivery_metrics.*`, `rabbitmq_detailed_queue_info`, "the metric is included with every queue metric family"},
	{`GET /metrics/(per-object|detailed).*`, `rabbitmq_(detailed_)?(channel_(get|messages)_.*|queue_(exchange_)?messages_published_total|exchange_messages_confirmed_total)`, "messages are counted per queue, per exchange and per channel, but not per pair of them"},

	// Only in Warren, or improved in Warren.
	{matchAll, `(.*\.)?message_stats\..*`, "zero counters are reported too"},
	{`GET /api/overview.*`, `sample_retention_policies.*`, "Warren has its own sample retention"},
	{`GET /api/overview.*`, `space\..*`, "RabbitMQ does not report what fills the disks"},
	{`GET /api/queues/contract\?disable_stats=true.*`, `\[\]\.(leader|node|state|consumers)`, "the leader is known without querying other nodes"},
	{matchAll, `(.*[.\]])?(warren_version|release_series_support_status|global_prefetch_count)`, "additional fields"},
	{`GET /api/(queues|users/admin/queues).*`, `(\[\]\.)?(leader|members|online|group|policy|operator_policy|exclusive|internal|internal_owner|effective_policy_definition)(\[\])?`, "queues of all types are replicated, and show the same fields"},
	{`GET /api/(queues|users/admin/queues).*`, `((items)?\[\]\.)?removals\..*`, "RabbitMQ does not count removals by reason"},
	{`GET /api/(queues|users/admin/queues).*`, `((items)?\[\]\.)?(oldest_message_age.*|backlog_(trend|rate)|time_to_empty)`, "RabbitMQ reports no age or trend"},
	{`GET /api/(queues|users/admin/queues).*`, `((items)?\[\]\.)?messages_(scheduled|retrying)`, "RabbitMQ does not count these apart"},
	{`PUT /api/exchanges/contract/new \{"type":"fanout","durable":"yes"\}`, matchAll, "a Boolean can be yes or no"},
	{`GET /api/(queues|channels|consumers).*`, `.*(channel|connection)_details\.(user_provided_name|deliver_rate)`, "RabbitMQ names a client only in its connection"},
	{`GET /api/(queues|channels)/.*`, `consumer_details\[\]\.messages_unacknowledged`, "RabbitMQ counts them only by channel"},
	{`GET /api/consumers.*`, `\[\]\.messages_unacknowledged`, "RabbitMQ counts them only by channel"},
	{`GET /api/nodes`, `.*(cluster_address|cluster_replicas|cluster_feature_level(_held)?|supported_feature_level|silent_ms|alarm|groups_led|connections|memory_budget.*)`, "additional fields"},
	{`GET /api/queues.*`, `((items)?\[\]\.)?arguments(\.x-queue-type)?`, "a type is shown only if it was declared: tools replace a queue whose arguments differ from theirs"},
	{`GET /api/connections/username/.*`, allFields, "connections look the same in every list"},
	{`GET .*columns=.*`, allFields, "the columns parameter applies to every endpoint and to nested fields"},
	{`GET /api/bindings\?page=.*`, matchAll, "the list of bindings also supports pagination"},
	{`GET /api/vhosts/.* as (mole|watch)`, matchAll, "a user who can list a vhost can also get it"},
	{`GET /api/queues/contract/nothing/bindings`, matchAll, "RabbitMQ reports a default binding for a missing queue"},
	{`GET .*name=\(&use_regex=true`, matchAll, "an invalid expression is an error instead of an empty page"},
	{`POST /api/bindings/.*`, `Location: orders/k~.*`, "the key ends in a hash, which clients treat as opaque"},
	{`POST /api/bindings/.*"routing_key":7.*`, matchAll, "a number is accepted as a string, as in definitions"},
	{`PUT .*"durable":false.*quorum.*`, matchAll, "see docs/reference/compatibility.md: there is one queue engine"},
	{`GET /api/definitions.*`, `.*(internal|auto_delete|durable|arguments|vhosts\[\]\.(description|tags)).*|exchanges.*|Etag.*|Content-Disposition.*`, "internal and auto-delete exchanges are exported, and transient queues are not"},
	{`.* as (plain|nobody)`, `error|reason`, "a refused user gets the reason"},
	{`PUT /api/policies/.*("nonsense":5|"max-length":"x").*`, `reason`, "keys and values are quoted as in JSON, not as Erlang terms, and a misspelt key gets a suggestion"},
	{`POST /api/login \{.*`, matchAll, "credentials in the request header are accepted"},
	{`.*/actions \{"action":"sync"\}`, matchAll, "this RabbitMQ 3 action succeeds as a no-op"},
	{`.*/health/checks/(protocol-listener|reached-target|node-is-mirror).*`, matchAll, "Warren also keeps the paths and fields of RabbitMQ 3"},
}

func isKnownDifference(request, field string) bool {
	for _, d := range differences {
		if matches(d.request, request) && matches(d.field, field) {
			return true
		}
	}
	return false
}

func matches(pattern, text string) bool {
	return regexp.MustCompile("^(?:" + pattern + ")$").MatchString(text)
}
