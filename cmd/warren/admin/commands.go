package admin

import (
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"warren/internal/typed"
)

// command is a request to the HTTP API.
type command struct {
	names  string // comma-separated spellings
	route  string // the method and the path below /api, with {field} for a field's value
	fields string // a required field is NAME, an optional one NAME? or NAME=DEFAULT
	// output is the text printed after a change, or the default columns of a query.
	output string
}

func commands() []command {
	const (
		binding = "source destination destination_type=queue "
		policy  = "name pattern definition priority=0 apply_to?"
	)
	return append([]command{
		{"declare queue,queues declare", "PUT queues/{vhost}/{name}", "name durable=true auto_delete=false arguments={} queue_type? type? node?", "queue declared"},
		{"declare exchange,exchanges declare", "PUT exchanges/{vhost}/{name}", "name type=direct durable=true auto_delete=false internal=false arguments={}", "exchange declared"},
		{"declare binding,bindings declare", "POST bindings/{vhost}/e/{source}/{destination_type}/{destination}", binding + "routing_key= arguments={}", "binding declared"},
		{"declare vhost,vhosts declare", "PUT vhosts/{name}", "name tracing? description? default_queue_type?", "vhost declared"},
		{"declare user,users declare", "PUT users/{name}", "name password? password_hash? hashing_algorithm? tags=", "user declared"},
		{"declare permission,declare permissions,permissions declare", "PUT permissions/{vhost}/{user}", "user configure write read", "permission declared"},
		{"declare policy,policies declare", "PUT policies/{vhost}/{name}", policy, "policy declared"},
		{"declare operator_policy,operator_policies declare", "PUT operator-policies/{vhost}/{name}", policy, "operator_policy declared"},
		{"declare parameter,parameters set", "PUT parameters/{component}/{vhost}/{name}", "component name value", "parameter declared"},
		{"declare vhost_limit", "PUT vhost-limits/{vhost}/{name}", "name value", "vhost_limit declared"},

		{"delete queue,queues delete", "DELETE queues/{vhost}/{name}", "name", "queue deleted"},
		{"delete exchange,exchanges delete", "DELETE exchanges/{vhost}/{name}", "name", "exchange deleted"},
		{"delete binding", "DELETE bindings/{vhost}/e/{source}/{destination_type}/{destination}/{properties_key}", binding + "properties_key=~", "binding deleted"},
		{"delete vhost,vhosts delete", "DELETE vhosts/{name}", "name", "vhost deleted"},
		{"delete user,users delete", "DELETE users/{name}", "name", "user deleted"},
		{"delete permission,delete permissions,permissions delete", "DELETE permissions/{vhost}/{user}", "user", "permission deleted"},
		{"delete policy,policies delete", "DELETE policies/{vhost}/{name}", "name", "policy deleted"},
		{"delete operator_policy,operator_policies delete", "DELETE operator-policies/{vhost}/{name}", "name", "operator_policy deleted"},
		{"delete parameter,parameters clear", "DELETE parameters/{component}/{vhost}/{name}", "component name", "parameter deleted"},
		{"purge queue,queues purge", "DELETE queues/{vhost}/{name}/contents", "name", "queue purged"},

		{"import,definitions import", "POST definitions/{scope}", "file", "Uploaded definitions"},
		{"export,definitions export", "GET definitions/{scope}", "file", "Exported definitions"},
		{"publish,publish message", "POST exchanges/{vhost}/{exchange}/publish", "routing_key= exchange=amq.default payload? payload_encoding=string properties={}", "Message published"},
		{
			"get,get messages", "POST queues/{vhost}/{queue}/get", "queue count=1 ackmode=ack_requeue_true encoding=auto",
			"routing_key exchange message_count payload payload_bytes payload_encoding properties redelivered",
		},

		{"show overview", "GET overview", "", "rabbitmq_version cluster_name queue_totals.messages object_totals.queues"},
		{"list queues,queues list", "GET queues/{scope}", "", "name messages"},
		{"list exchanges,exchanges list", "GET exchanges/{scope}", "", "name type"},
		{"list bindings,bindings list", "GET bindings/{scope}", "", "source destination routing_key"},
		{"list policies,policies list", "GET policies/{scope}", "", "vhost name apply-to definition pattern priority"},
		{"list parameters,parameters list_all", "GET parameters", "", "vhost name component value"},
		{"list consumers", "GET consumers/{scope}", "", "queue.name consumer_tag ack_required prefetch_count"},
		{"list vhosts,vhosts list", "GET vhosts", "", "name messages"},
		{"list users,users list", "GET users", "", "name hashing_algorithm password_hash tags"},
		{"list permissions,permissions list", "GET permissions", "", "vhost configure read user write"},
		{"list connections,connections list", "GET connections", "", "name user channels"},
		{"list channels,channels list", "GET channels", "", "name user"},
		{"list nodes,nodes list", "GET nodes", "", "name type mem_used"},
	}, linkCommands()...)
}

func (c command) hasName(name string) bool { return slices.Contains(strings.Split(c.names, ","), name) }

func (c command) hasField(field string) bool {
	return field == "vhost" && strings.Contains(c.route, "{vhost}") || slices.ContainsFunc(strings.Fields(c.fields), func(f string) bool {
		name, _, _ := strings.Cut(strings.TrimSuffix(f, "?"), "=")
		return name == field
	})
}

func helpText() string {
	text := `This is Warren's replacement for rabbitmqadmin. It supports only the commands below.

Usage: rabbitmqadmin [OPTION ...] COMMAND [FIELD=VALUE ...]

A field can also be given as --FIELD VALUE. In the list, FIELD=VALUE shows a default
and FIELD? marks an optional field. All other fields are required.

Commands:

`
	for _, c := range commands() {
		text += strings.TrimRight(fmt.Sprintf("  %-26s %s", strings.Split(c.names, ",")[0], c.fields), " ") + "\n"
	}
	list := func(title, names string) string {
		return "\n" + title + ":\n\n  --" + strings.Join(strings.Fields(names), "\n  --") + "\n"
	}
	return text + list("Options that take a value", valueOptions) + list("Options without a value", switches) + "\n--format is one of: " + strings.ReplaceAll(formats, " ", ", ") + ".\n"
}

var placeholderPattern = regexp.MustCompile(`\{\w+\}`)

// methodAndPath returns the command's HTTP method, and its path with the placeholders filled in. It rejects
// an empty name, because the path would then refer to another resource.
func (l *commandLine) methodAndPath() (method, path string, err error) {
	method, path, _ = strings.Cut(l.command.route, " ")
	if l.options["vhost"] == "" {
		path = strings.TrimSuffix(path, "/{scope}")
	}
	path = placeholderPattern.ReplaceAllStringFunc(path, func(match string) string {
		name := strings.Trim(match, "{}")
		value := l.fields[name]
		switch {
		case name == "scope":
			value = l.options["vhost"]
		case name == "exchange" && value == "":
			value = "amq.default"
		case name == "destination_type" && value != "queue" && value != "exchange":
			err = fmt.Errorf("%s is either queue or exchange", name)
		case name == "destination_type":
			value = value[:1]
		case value == "":
			err = fmt.Errorf("%s is empty", name)
		}
		return url.PathEscape(value)
	})
	return method, path, err
}

// requestBody returns the JSON of the fields that are not in the path, or the file to import.
func (l *commandLine) requestBody(in io.Reader) ([]byte, error) {
	switch {
	case strings.HasPrefix(l.command.route, "GET"), strings.HasPrefix(l.command.route, "DELETE"):
		return nil, nil
	case l.command.hasName("import") && l.fields["file"] == "-":
		return io.ReadAll(in)
	case l.command.hasName("import"):
		return os.ReadFile(l.fields["file"])
	}
	body := map[string]any{}
	for name, text := range l.fields {
		if strings.Contains(l.command.route, "{"+name+"}") {
			continue
		}
		value, err := parseField(name, text)
		if err != nil {
			return nil, err
		}
		body[strings.Replace(name, "apply_to", "apply-to", 1)] = value
	}
	if _, given := body["payload"]; l.command.hasName("publish") && !given {
		payload, err := io.ReadAll(in)
		if err != nil {
			return nil, err
		}
		body["payload"], body["payload_encoding"] = payload, "base64" // JSON encodes a []byte as base64
	}
	for _, name := range []string{"type", "queue_type"} {
		if kind, given := body[name]; given && l.command.hasName("declare queue") {
			body["arguments"].(map[string]any)["x-queue-type"] = kind
			delete(body, name)
		}
	}
	if l.command.declaresLink() {
		body = map[string]any{"value": linkValue(body)}
	}
	return json.Marshal(body)
}

// parseField converts a field's text to the type that the API expects.
func parseField(name, text string) (value any, err error) {
	switch name {
	case "durable", "auto_delete", "internal", "tracing", "predeclared_source", "predeclared_destination", "trust_user_id":
		if value, err = typed.Bool(text); err != nil {
			return nil, fmt.Errorf("%s is either true or false", name)
		}
		return value, nil
	case "arguments", "properties", "definition":
		var object map[string]any
		if decodeJSON([]byte(text), &object) != nil || object == nil {
			return nil, fmt.Errorf("%s is not a JSON object", name)
		}
		return object, nil
	case "priority", "count", "value", "reconnect_delay", "prefetch_count", "max_hops", "ttl", "message_ttl":
		if decodeJSON([]byte(text), &value) != nil {
			return nil, fmt.Errorf("%s is not a JSON value", name)
		}
		return value, nil
	}
	return text, nil
}
