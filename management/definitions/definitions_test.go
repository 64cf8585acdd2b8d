package definitions_test

import (
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
	"warren/management/managementtest"
)

// rabbitMQExport is a file as exported by RabbitMQ, including fields that Warren ignores.
const rabbitMQExport = `{"rabbit_version":"4.3.0","rabbitmq_definition_format":"cluster",
"users":[{"hashing_algorithm":"rabbit_password_hashing_sha256","limits":{"max-channels":7},"name":"bob","password_hash":"aGFzaA==","tags":["management"]},
{"hashing_algorithm":"rabbit_password_hashing_sha512","limits":[],"name":"old","password_hash":"","tags":"a, b"}],
"vhosts":[{"description":"d","limits":[],"metadata":{"description":"d","tags":["t"]},"name":"v","tags":["t"],"default_queue_type":"quorum"}],
"permissions":[{"configure":".*","read":"r","user":"bob","vhost":"v","write":"w"}],
"topic_permissions":[{"user":"bob","vhost":"v","exchange":"amq.topic","write":"^a","read":"^b"}],
"parameters":[{"component":"vhost-limits","name":"limits","value":{"max-queues":9},"vhost":"v"},
{"component":"operator_policy","name":"op","value":{"apply-to":"queues","definition":{"max-length":5},"pattern":"^q","priority":1},"vhost":"v"}],
"global_parameters":[{"name":"cluster_tags","value":["x"]}],
"policies":[{"apply-to":"queues","definition":{"max-length":10},"name":"p","pattern":"^q","priority":2,"vhost":"v"}],
"queues":[{"arguments":{"x-max-length":3,"x-queue-type":"quorum"},"auto_delete":false,"durable":true,"name":"q","type":"quorum","vhost":"v"}],
"exchanges":[{"arguments":{},"auto_delete":false,"durable":true,"internal":false,"name":"x","type":"topic","vhost":"v"}],
"bindings":[{"arguments":{},"destination":"q","destination_type":"queue","routing_key":"#","source":"x","vhost":"v"}]}`

func TestRabbitMQDefinitionsRoundTrip(t *testing.T) {
	n := &managementtest.Node{}
	n.Do(t, "import_definitions", rabbitMQExport)
	want := []string{
		"warren-ctl declares in v {Name:x Type:topic",
		"warren-ctl declares in v {Name:q Passive:false Durable:true Exclusive:false AutoDelete:false",
		"warren-ctl declares in v {Queue:q Exchange:x RoutingKey:#",
	}
	if len(n.Calls) != len(want) {
		t.Fatalf("%d declarations: %q", len(n.Calls), n.Calls)
	}
	for i := range want {
		if !strings.HasPrefix(n.Calls[i], want[i][:38]) {
			t.Errorf("got %s, want %s", n.Calls[i], want[i])
		}
	}
	reply := n.Do(t, "export_definitions")
	var got, original definitions.File
	if err := json.Unmarshal([]byte(reply.Message), &got); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(strings.Replace(rabbitMQExport, `"a, b"`, `["a","b"]`, 1)), &original); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got.Permissions[:1], original.Permissions) || !reflect.DeepEqual(got.TopicPermissions, original.TopicPermissions) ||
		!reflect.DeepEqual(got.GlobalParameters, original.GlobalParameters) || !reflect.DeepEqual(got.Policies, original.Policies) {
		t.Errorf("got  %+v\nwant %+v", got, original)
	}
	if h := got.VHosts[len(got.VHosts)-1]; h.Description != "d" || h.Metadata.Description != "d" || h.Metadata.DefaultQueueType != "quorum" || string(h.Limits) != `{"max-queues":9}` {
		t.Errorf("exported vhost = %+v, want its description, default queue type and limits", h)
	}
	if len(got.Parameters) != 2 || string(got.Parameters[0].Value) != `{"max-queues":9}` || got.Parameters[1].Component != "operator_policy" {
		t.Errorf("export = %s, want two parameters: the vhost limits and the operator policy", reply.Message)
	}
	for _, u := range got.Users {
		if u.Name == "bob" && (string(u.Limits) != `{"max-channels":7}` || u.PasswordHash != "aGFzaA==") || u.Name == "old" && len(u.Tags) != 2 {
			t.Errorf("exported user = %+v, want the imported limits, password hash and tags", u)
		}
	}
}

// mustImport imports a file, and returns the command's message.
func mustImport(t *testing.T, n *managementtest.Node, text string, options ...string) (output string) {
	t.Helper()
	return n.Do(t, "import_definitions", append(options, text)...).Message
}

func TestImportLenientParsing(t *testing.T) {
	for name, c := range map[string]struct{ text, want string }{
		"durable by default":            {`{"queues":[{"name":"q"}]}`, "QueueDeclare{Name:q Durable:true}"},
		"booleans as strings":           {`{"queues":[{"name":"q","vhost":"/","durable":"false","auto_delete":true}]}`, "QueueDeclare{Name:q AutoDelete:true}"},
		"integers as floats or strings": {`{"queues":[{"name":"q","arguments":{"x-max-length":5.0,"x-message-ttl":"60000","x-other":"7"}}]}`, "QueueDeclare{Name:q Durable:true Args:[{x-max-length 5} {x-message-ttl 60000} {x-other 7} {x-warren-as-given [{x-message-ttl 60000}]}]}"},
		"empty list as arguments":       {`{"exchanges":[{"name":"x","type":"fanout","arguments":[]}]}`, "ExchangeDeclare{Name:x Type:fanout Durable:true}"},
		"numeric name":                  {`{"queues":[{"name":5}]}`, "QueueDeclare{Name:5 Durable:true}"},
		"predeclared exchanges":         {`{"queues":[{"name":"q"}],"bindings":[{"source":"","destination":"q"}],"exchanges":[{"name":""},{"name":"amq.topic"}]}`, "QueueDeclare{Name:q Durable:true}"},
		"default destination type":      {`{"queues":[{"name":"q"}],"bindings":[{"source":"amq.topic","destination":"q","routing_key":"k"}]}`, "QueueDeclare{Name:q Durable:true} QueueBind{Queue:q Exchange:amq.topic RoutingKey:k}"},
	} {
		t.Run(name, func(t *testing.T) {
			n := &managementtest.Node{}
			if output := mustImport(t, n, c.text); output != "" {
				t.Errorf("output = %q, want none", output)
			}
			if got := strings.Join(n.DeclaredOps, " "); got != c.want {
				t.Errorf("declared %s\nwant %s", got, c.want)
			}
		})
	}
}

func TestImportUserPasswords(t *testing.T) {
	md5 := "AQIDBGxb0KNJl2lwiTXCqEm6tzM="
	for name, c := range map[string]struct{ user, password string }{
		"a plain password": {`"password":"s3cret"`, "s3cret"},
		"SHA-256":          {`"password_hash":"` + meta.HashPassword([4]byte{1, 2, 3, 4}, "s3cret") + `"`, "s3cret"},
		"MD5, explicit":    {`"password_hash":"` + md5 + `","hashing_algorithm":"rabbit_password_hashing_md5"`, "old"},
		"MD5, inferred":    {`"password_hash":"` + md5 + `"`, "old"},
	} {
		n := &managementtest.Node{}
		mustImport(t, n, `{"users":[{"name":"bob","tags":"administrator, monitoring",`+c.user+`}]}`)
		u := n.View().User("bob")
		if !u.CheckPassword(c.password) || u.CheckPassword(c.password+"x") || !slices.Equal(u.Tags, []string{"administrator", "monitoring"}) {
			t.Errorf("%s: user = %+v, want the imported password and tags", name, u)
		}
	}
}

func TestImportClearsPassword(t *testing.T) {
	source, target := &managementtest.Node{}, &managementtest.Node{}
	source.Bootstrap()
	source.Apply(meta.UserPut{Name: "guest", Tags: []string{"administrator"}})
	mustImport(t, target, `{"users":[{"name":"guest","password":"guest"}]}`)
	mustImport(t, target, exportJSON(t, source))
	if target.View().User("guest").CheckPassword("guest") {
		t.Error("the default password is still valid")
	}
	if output := mustImport(t, target, `{"users":[{"name":"guest","password_hash":""}]}`, "--dry-run=true"); output != "Nothing was changed." {
		t.Errorf("second import: output = %q, want no changes", output)
	}
}

func TestQueueTypeSurvivesVHostDefault(t *testing.T) {
	source, target := &managementtest.Node{}, &managementtest.Node{}
	source.DeclareIn("old", 1)
	source.Apply(meta.VHostPut{Name: "/", DefaultQueueType: "quorum"})
	mustImport(t, target, exportJSON(t, source))
	if got, want := strings.Join(target.DeclaredOps, " "), "QueueDeclare{Name:old Durable:true Args:[{x-queue-type classic} {x-warren-as-given [{x-queue-type <nil>}]}]}"; got != want {
		t.Errorf("declared %s\nwant %s", got, want)
	}
}

func TestBindingArgumentTypesRoundTrip(t *testing.T) {
	for _, value := range []any{5.0, 1e6, -0.5, 1e300, int64(5), "5", true} { // 5 and 5.0 are not equal
		n := &managementtest.Node{}
		n.DeclareIn("q", 1)
		n.Bind("amq.headers", "q", "", "price", value)
		file := definitions.Export(n.View()).Bindings[0].Arguments
		o, err := definitions.ParseObject([]byte(`{"arguments":` + string(file) + `}`))
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := o.Table("arguments").Get("price"); got != value {
			t.Errorf("%T %v is exported as %s, and imported as %T %v", value, value, file, got, got)
		}
	}
}

func TestImportKeepsOmittedFields(t *testing.T) {
	n := &managementtest.Node{}
	mustImport(t, n, `{"users":[{"name":"bob","password":"s3cret","tags":["management"],"limits":{"max-channels":7}}],
		"vhosts":[{"name":"v","description":"d","tags":["t"],"default_queue_type":"quorum"}],
		"parameters":[{"component":"vhost-limits","name":"limits","vhost":"v","value":{"max-queues":9}}]}`)
	firstExport := exportJSON(t, n)
	if output := mustImport(t, n, `{"users":[{"name":"bob","limits":{}}],"vhosts":[{"name":"v"}],
		"parameters":[{"component":"vhost-limits","name":"limits","vhost":"v","value":{}}]}`, "--dry-run=true"); output != "Nothing was changed." {
		t.Errorf("dry run output = %q, want no changes", output)
	}
	mustImport(t, n, `{"users":[{"name":"bob","limits":{"max-connections":3}}],"vhosts":[{"name":"v","metadata":{"description":"new"}}]}`)
	want := strings.NewReplacer(`{"max-channels":7}`, `{"max-channels":7,"max-connections":3}`, `"description":"d"`, `"description":"new"`).Replace(firstExport)
	if got := exportJSON(t, n); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func exportJSON(t *testing.T, n *managementtest.Node) string {
	t.Helper()
	b, err := json.Marshal(definitions.Export(n.View()))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestImportReportsSkippedFeatures(t *testing.T) {
	n := &managementtest.Node{}
	output := mustImport(t, n, `{"parameters":[{"component":"sharding","name":"s","value":{},"vhost":"/"}],
"policies":[{"name":"ha","vhost":"/","pattern":"","definition":{"ha-mode":"all"}},
 {"name":"both","vhost":"/","pattern":"","definition":{"ha-mode":"all","max-length":5}}, {"name":"away","pattern":"","definition":{"consumer-disconnected-timeout":1}}],
"queues":[{"name":"amq.gen-1"},{"name":"q"}],
"bindings":[{"source":"amq.fanout","destination":"amq.gen-1"},{"source":"amq.fanout","destination":"nobody"},{"source":"amq.fanout","destination":"q"},
 {"source":"last","destination":"q"}],
"exchanges":[{"name":"last","type":"x-lvc"}]}`)

	want := `Skipped: parameter 's' of component 'sharding': Warren does not support this component (line 1)
Skipped: policy 'ha' in vhost '/': Warren supports none of its keys: ha-mode; policies of lower priority apply instead (line 2)
Skipped: key 'ha-mode' of policy 'both' in vhost '/': Warren ignores this key; the rest of the policy applies (line 3)
Skipped: policy 'away' in vhost '/': Warren supports none of its keys: consumer-disconnected-timeout; policies of lower priority apply instead (line 3)
Skipped: exchange 'last' in vhost '/': there are no exchanges of type 'x-lvc' here (line 7)
Skipped: queue 'amq.gen-1' in vhost '/': the queue is server-named; its client will declare a new one (line 4)
Skipped: binding from 'amq.fanout' to 'amq.gen-1' in vhost '/': 'amq.gen-1' does not exist and is not created by this import (line 5)
Skipped: binding from 'amq.fanout' to 'nobody' in vhost '/': 'nobody' does not exist and is not created by this import (line 5)
Skipped: binding from 'last' to 'q' in vhost '/': 'last' does not exist and is not created by this import (line 6)`

	if output != want {
		t.Errorf("got\n%s\nwant\n%s", output, want)
	}
	if got := strings.Join(n.DeclaredOps, " "); got != "QueueDeclare{Name:q Durable:true} QueueBind{Queue:q Exchange:amq.fanout}" {
		t.Errorf("operations = %s, want a declare and a bind of q", got)
	}
	if n.View().Policy("/", "ha") != nil || len(n.View().Policy("/", "both").Definition) != 1 {
		t.Error("unsupported policies or keys were imported")
	}
}

func TestDryRunListsOnlyMissingObjects(t *testing.T) {
	n := &managementtest.Node{} // the fake Declare creates nothing
	mustImport(t, n, rabbitMQExport)
	want := "Create: exchange 'x' in vhost 'v'\nCreate: queue 'q' in vhost 'v'\nCreate: binding from 'x' to 'q' in vhost 'v' with routing key '#'\nNothing was changed."
	if output := mustImport(t, n, rabbitMQExport, "--dry-run=true"); output != want {
		t.Errorf("got\n%s\nwant\n%s", output, want)
	}
}

func TestDryRunChangesNothing(t *testing.T) {
	n := &managementtest.Node{}
	before := exportJSON(t, n)
	output := mustImport(t, n, `{"vhosts":[{"name":"v"}],"exchanges":[{"name":"x","type":"topic","vhost":"v"}]}`, "--dry-run=true")
	if want := "Create: vhost 'v'\nCreate: exchange 'x' in vhost 'v'\nNothing was changed."; output != want {
		t.Errorf("got %q, want %q", output, want)
	}
	if len(n.DeclaredOps) > 0 || exportJSON(t, n) != before {
		t.Errorf("dry run made changes; declared %q", n.DeclaredOps)
	}
}

func TestInvalidDefinitionsChangeNothing(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{`{`, "Failed to parse the definitions: line 1: unexpected end of file"},
		{"{\n\n\"users\" 5}", "Failed to parse the definitions: line 3: invalid character '5' after object name"},
		{"{\"queues\": [{},\n]}", "Failed to parse the definitions: line 1: invalid character ','"},
		{`{"x":` + strings.Repeat("[", 200) + strings.Repeat("]", 200) + "}", "Failed to parse the definitions: line 1: lists and objects are nested"},
		{"{\n\"users\": []\n\n", "Failed to parse the definitions: line 2: unexpected end of file"},
		{"{\n\"users\": \"open\n}", "Failed to parse the definitions: line 2: invalid character '\\n' in string"},
		{`[]`, "Failed to parse the definitions: line 1: a definitions file must be a JSON object"},
		{strings.Repeat("[", 1000), "Failed to parse the definitions: line 1: lists and objects are nested more than 100 levels deep"},
		{"{} {}", "Failed to parse the definitions: line 1: unexpected text after the end of the JSON document"},
		{`{"vhosts":{}}`, "'vhosts' must be a list (line 1)"},
		{`{"vhosts":["/"]}`, "vhost 1: not an object (line 1)"},
		{`{"global_parameters":[{"name":"g"}]}`, "global parameter 'g': no value given (line 1)"},
		{`{"queues":[{"name":"q","vhost":"/","arguments":"x"}]}`, "queue 'q' in vhost '/': 'arguments' must be an object (line 1)"},
		{"{\"queues\":[\n{\"name\":\"q\",\n\"durable\":5}]}", "queue 'q' in vhost '/': 'durable' must be true or false (line 3)"},
		{`{"queues":[{"vhost":"/"}]}`, "queue 1: 'name' is missing (line 1)"},
		{`{"queues":[{"name":"q","vhost":"v"}]}`, "queue 1: vhost 'v' exists neither in the cluster nor in the file (line 1)"},
		{`{"permissions":[{"user":"eve","vhost":"/","configure":"","write":"","read":""}]}`, "permission 1: user 'eve' exists neither in the cluster nor in the file (line 1)"},
		{`{"permissions":[{"user":"guest","vhost":"/","configure":"","write":"","read":"("}]}`, "permissions of user 'guest' in vhost '/': PRECONDITION_FAILED - invalid regular expression (line 1)"},
		{`{"users":[{"name":"bob","password":"a","password_hash":"b"}]}`, "user 'bob': 'password' must be omitted if 'password_hash' is given (line 1)"},
		{`{"users":[{"name":"bob","password_hash":"?"}]}`, "user 'bob': 'password_hash' must be in base64"},
		{`{"users":[{"name":"bob","password_hash":"","hashing_algorithm":"x"},{"name":"b","password_hash":"aGFzaA==","hashing_algorithm":"x"}]}`, "user 'b': 'hashing_algorithm' must be one of rabbit_password_hashing_sha256"},
	} {
		n := &managementtest.Node{}
		before := exportJSON(t, n)
		_, err := n.Execute(t.Context(), "import_definitions", c.text)
		var e *api.Error
		if !errors.As(err, &e) || e.Exit != api.ExitData || !strings.HasPrefix(e.Reason, c.want) {
			t.Errorf("import of %s: unexpected error %v", c.text, err)
		}
		if exportJSON(t, n) != before {
			t.Errorf("%s: the failed import changed the definitions", c.text)
		}
	}
}
