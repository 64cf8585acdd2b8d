package definitions

import (
	"encoding/json"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// File is a cluster's definitions: everything except its messages. The format is RabbitMQ's, so files can be
// exchanged in both directions.
type File struct {
	RabbitMQ    string `json:"rabbitmq_version,omitempty"`
	Rabbit      string `json:"rabbit_version,omitempty"` // the same version, under its old key
	Product     string `json:"product_name,omitempty"`
	Version     string `json:"product_version,omitempty"`
	Format      string `json:"rabbitmq_definition_format,omitempty"`
	ClusterName string `json:"original_cluster_name,omitempty"`
	ClusterID   string `json:"original_cluster_id,omitempty"` // only in a backup
	Explanation string `json:"explanation,omitempty"`

	Users            []userDefinition            `json:"users"`
	VHosts           []vhostDefinition           `json:"vhosts"`
	Permissions      []permissionDefinition      `json:"permissions"`
	TopicPermissions []topicPermissionDefinition `json:"topic_permissions"`
	Parameters       []parameterDefinition       `json:"parameters"`
	GlobalParameters []globalDefinition          `json:"global_parameters"`
	Policies         []policyDefinition          `json:"policies"`
	Queues           []queueDefinition           `json:"queues"`
	Exchanges        []exchangeDefinition        `json:"exchanges"`
	Bindings         []bindingDefinition         `json:"bindings"`

	isBackup bool // also export encoded field tables; see arguments.go
}

type userDefinition struct {
	Name         string          `json:"name"`
	PasswordHash string          `json:"password_hash"`
	Algorithm    string          `json:"hashing_algorithm"`
	Tags         []string        `json:"tags"`
	Limits       json.RawMessage `json:"limits,omitempty"`
	OldPassword  *OldPassword    `json:"old_password,omitempty"`
}

// vhostDefinition holds a vhost's properties twice: RabbitMQ 4 reads them from Metadata, while older versions
// and Warren's first builds read the top-level fields.
type vhostDefinition struct {
	Name             string          `json:"name"`
	Description      string          `json:"description,omitempty"`
	Tags             []string        `json:"tags,omitempty"`
	DefaultQueueType string          `json:"default_queue_type,omitempty"`
	Metadata         vhostMetadata   `json:"metadata"`
	Limits           json.RawMessage `json:"limits"`
}

type vhostMetadata struct {
	Description      string   `json:"description"`
	Tags             []string `json:"tags"`
	DefaultQueueType string   `json:"default_queue_type"`
}

func vhostMetadataOf(h *meta.VHost) vhostMetadata {
	kind := h.DefaultQueueType
	if kind == "" {
		kind = "classic"
	}
	return vhostMetadata{h.Description, append([]string{}, h.Tags...), kind}
}

func vhostLimitsJSON(v *meta.View, vhost string) json.RawMessage {
	if text, ok := v.Setting(meta.VHostLimitsSetting(vhost)); ok {
		return exportLimits(vhost, text).Value // an import ignores this copy, so it must not seem to set the quota
	}
	return json.RawMessage("{}")
}

type permissionDefinition struct {
	User      string `json:"user"`
	VHost     string `json:"vhost"`
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

type topicPermissionDefinition struct {
	User     string `json:"user"`
	VHost    string `json:"vhost"`
	Exchange string `json:"exchange"`
	Write    string `json:"write"`
	Read     string `json:"read"`
}

type parameterDefinition struct {
	VHost     string          `json:"vhost"`
	Component string          `json:"component"`
	Name      string          `json:"name"`
	Value     json.RawMessage `json:"value"`
	Given     json.RawMessage `json:"as_given,omitempty"` // annotation of an operator policy; not in Value, where RabbitMQ rejects unknown keys
	User      string          `json:"user,omitempty"`     // the user whose permissions restrict a link

	OwnLimits map[string]int64 `json:"warren_limits,omitempty"` // see ownLimitsField
}

type globalDefinition struct {
	Name  string          `json:"name"`
	Value json.RawMessage `json:"value"`
}

type policyDefinition struct {
	VHost      string          `json:"vhost,omitempty"`
	Name       string          `json:"name,omitempty"`
	Pattern    string          `json:"pattern"`
	ApplyTo    string          `json:"apply-to"`
	Definition json.RawMessage `json:"definition"`
	Priority   int64           `json:"priority"`
	Given      json.RawMessage `json:"as_given,omitempty"`
}

type queueDefinition struct {
	Name       string `json:"name"`
	VHost      string `json:"vhost"`
	Durable    bool   `json:"durable"`
	AutoDelete bool   `json:"auto_delete"`
	Type       string `json:"type"`
	arguments
	Given  json.RawMessage    `json:"as_given,omitempty"`
	Paused bool               `json:"paused,omitempty"`
	Former []formerDefinition `json:"former_declarations,omitempty"` // see FormerField
}

type exchangeDefinition struct {
	Name       string `json:"name"`
	VHost      string `json:"vhost"`
	Type       string `json:"type"`
	Durable    bool   `json:"durable"`
	AutoDelete bool   `json:"auto_delete"`
	Internal   bool   `json:"internal"`
	arguments
}

type bindingDefinition struct {
	Source          string `json:"source"`
	VHost           string `json:"vhost"`
	Destination     string `json:"destination"`
	DestinationType string `json:"destination_type"`
	Key             string `json:"routing_key"`
	arguments
}

// PolicyComponent is the parameter component under which RabbitMQ stores operator policies.
const PolicyComponent = "operator_policy"

// Export returns the definitions in a View: all objects that outlive their clients.
func Export(v *meta.View) File { return export(v, File{}) }

// ExportForBackup is like Export, with the additional fields that ReadBackup reads.
func ExportForBackup(v *meta.View) File {
	return export(v, File{isBackup: true, ClusterID: v.OriginID()})
}

func export(v *meta.View, d File) File {
	d.Users, d.VHosts, d.Permissions = []userDefinition{}, []vhostDefinition{}, []permissionDefinition{}
	d.TopicPermissions, d.Parameters, d.GlobalParameters = []topicPermissionDefinition{}, []parameterDefinition{}, []globalDefinition{}
	d.Policies, d.Queues, d.Exchanges, d.Bindings = []policyDefinition{}, []queueDefinition{}, []exchangeDefinition{}, []bindingDefinition{}
	for u := range v.Users() {
		x := userDefinition{Name: u.Name, PasswordHash: u.PasswordHash, Algorithm: algorithmOrDefault(u.Password()), Tags: append([]string{}, u.Tags...), Limits: json.RawMessage("{}")}
		x.OldPassword = storedOldPasswordOf(v, u.Name)
		if text, ok := v.Setting(meta.UserLimitsSetting(u.Name)); ok {
			x.Limits = json.RawMessage(text)
		}
		d.Users = append(d.Users, x)
	}
	for p := range v.Permissions() {
		d.Permissions = append(d.Permissions, permissionDefinition(*p))
	}
	for p := range v.TopicPermissions() {
		d.TopicPermissions = append(d.TopicPermissions, topicPermissionDefinition(*p))
	}
	for s := range v.Settings() {
		if name, ok := meta.GlobalParameterName(s.Name); ok {
			d.GlobalParameters = append(d.GlobalParameters, globalDefinition{name, json.RawMessage(s.Value)})
		}
	}
	for h := range v.VHosts() {
		d.VHosts = append(d.VHosts, vhostDefinition{h.Name, h.Description, h.Tags, h.DefaultQueueType, vhostMetadataOf(h), vhostLimitsJSON(v, h.Name)})
		d.addVHostObjects(v, h.Name)
	}
	return d
}

func queueTypeOf(q *meta.Queue) string {
	if kind, _ := q.Args.String("x-queue-type"); kind != "" {
		return kind
	}
	return "classic"
}

// exportQueue describes a durable queue so that an import recreates it unchanged. A queue without an explicit type
// was declared before its vhost got a default type. If the import applied that default, the queue would start
// to drop messages that are redelivered too often.
func (d *File) exportQueue(h *meta.VHost, q *meta.Queue) queueDefinition {
	args, annotation := meta.CutGiven(q.Args)
	if _, hasType := args.Get(queueTypeKey); !hasType && (defaultsToQuorum(h) || defaultsToStream(h)) {
		args = append(slices.Clip(args), mq.Field{Key: queueTypeKey, Value: "classic"})
		annotation = append(slices.Clip(annotation), mq.Field{Key: queueTypeKey})
	}
	return queueDefinition{
		Name:       q.Name,
		VHost:      q.VHost,
		Durable:    true,
		AutoDelete: q.AutoDelete,
		Type:       queueTypeOf(q),
		arguments:  d.exportArguments(args),
		Given:      annotationJSON(args, annotation),
		Paused:     q.IsPaused(),
		Former:     d.exportFormer(q),
	}
}

// ExportVHost returns the definitions of one vhost without the vhost fields, so that they can be imported
// into another.
func ExportVHost(v *meta.View, vhost string) map[string]any {
	var d File
	d.addVHostObjects(v, vhost)
	out := map[string]any{
		"rabbitmq_definition_format": "single_virtual_host", "explanation": "Definitions of virtual host '" + vhost + "'", exportedVHostKey: vhost,
		"limits": vhostLimitsJSON(v, vhost),
	}
	if h := v.VHost(vhost); h != nil {
		out["description"], out["metadata"] = h.Description, vhostMetadataOf(h)
	}
	for name, entries := range map[string]any{
		"parameters": d.Parameters, "policies": d.Policies, "queues": d.Queues, "exchanges": d.Exchanges, "bindings": d.Bindings,
	} {
		var items []map[string]json.RawMessage           // not any, which rounds large integers
		if b, err := json.Marshal(entries); err == nil { // always encodable
			_ = json.Unmarshal(b, &items)
		}
		for _, item := range items {
			delete(item, "vhost")
		}
		out[name] = append([]map[string]json.RawMessage{}, items...)
	}
	return out
}

func (d *File) addVHostObjects(v *meta.View, vhost string) {
	if text, ok := v.Setting(meta.VHostLimitsSetting(vhost)); ok {
		d.Parameters = append(d.Parameters, exportLimits(vhost, text))
	}
	for p := range v.OperatorPolicies(vhost) {
		x := policyDefinition{Pattern: p.Pattern, ApplyTo: p.ApplyTo, Definition: api.Properties(p.Definition), Priority: p.Priority}
		if b, err := json.Marshal(x); err == nil { // always encodable
			d.Parameters = append(d.Parameters, parameterDefinition{vhost, PolicyComponent, p.Name, b, annotationJSON(p.Definition, p.Given), "", nil})
		}
	}
	for _, p := range Links(v, vhost) {
		d.Parameters = append(d.Parameters, parameterDefinition{vhost, p.Component, p.Name, json.RawMessage(p.Value), nil, p.User, nil})
	}
	for p := range v.Policies(vhost) {
		d.Policies = append(d.Policies, policyDefinition{vhost, p.Name, p.Pattern, p.ApplyTo, api.Properties(p.Definition), p.Priority, annotationJSON(p.Definition, p.Given)})
	}
	for q := range v.EachQueue(vhost) {
		if q.Durable { // other queues are lost with their connection or node
			d.Queues = append(d.Queues, d.exportQueue(v.VHost(vhost), q))
		}
	}
	for x := range v.EachExchange(vhost) {
		if x.Name != "" && !strings.HasPrefix(x.Name, "amq.") {
			d.Exchanges = append(d.Exchanges, exchangeDefinition{x.Name, vhost, x.Type, x.Durable, x.AutoDelete, x.Internal, d.exportArguments(x.Args)})
		}
	}
	for b := range v.EachBinding(vhost) {
		kind := "exchange"
		if !b.ToExchange {
			kind = "queue"
			if q := v.Queue(vhost, b.Destination); q == nil || !q.Durable {
				continue
			}
		}
		d.Bindings = append(d.Bindings, bindingDefinition{b.Source, vhost, b.Destination, kind, b.Key, d.exportArguments(b.Args)})
	}
}
