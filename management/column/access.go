package column

import (
	"cmp"
	"slices"

	"warren/fsm/meta"
	"warren/management/definitions"
)

// VHost is a vhost in a list.
type VHost struct {
	*meta.VHost
	Tracing      bool
	ClusterState map[string]any // by the name of a node; nil if it is not needed
	OutOfReach   bool           // a monitoring user sees the vhost, but cannot access it
}

// VisibleTags returns the tags of a vhost without the one that stores its protection. The result is never nil.
func VisibleTags(tags []string) []string {
	return slices.DeleteFunc(append([]string{}, tags...), func(tag string) bool { return tag == meta.ProtectedTag })
}

func (h VHost) queueType() any { return cmp.Or(h.DefaultQueueType, "classic") }

func (h VHost) metadata() any {
	metadata := map[string]any{"description": h.Description, "tags": VisibleTags(h.Tags), "default_queue_type": h.queueType()}
	if h.Protected() {
		metadata["protected_from_deletion"] = true
	}
	return metadata
}

// VHosts has the columns of vhosts.
var VHosts = Table[VHost]{Columns: []Column[VHost]{
	{Name: "name", Help: "Vhost name", Value: func(h VHost) any { return h.Name }},
	{Name: "description", Help: "Description", Value: func(h VHost) any { return h.Description }},
	{Name: "tags", Help: "Tags of the vhost", Value: func(h VHost) any { return VisibleTags(h.Tags) }},
	{
		Name: "default_queue_type",
		Help: "Queue type to use if a client sets no x-queue-type",
		Ctl:  func(h VHost) any { return h.DefaultQueueType },
		HTTP: VHost.queueType,
	},
	{Name: "tracing", Help: "Whether message tracing is on", Value: func(h VHost) any { return h.Tracing }},
	{Name: "protected_from_deletion", Help: "Whether deletion protection is on", Value: func(h VHost) any { return h.Protected() }},
	{
		Name:  "cluster_state",
		Help:  "State on each node: running or nodedown",
		Value: func(h VHost) any { return when(h.ClusterState != nil, h.ClusterState) },
	},
	{Name: "metadata", HTTP: VHost.metadata},
	{Name: "out_of_reach", HTTP: func(h VHost) any { return when(h.OutOfReach, true) }},
}}

// User is a user in a list. Only the HTTP API needs the other fields.
type User struct {
	*meta.User
	Limits      any
	OldPassword *definitions.OldPassword
}

// Users has the columns of users.
var Users = Table[User]{Columns: []Column[User]{
	{Name: "user", Help: "User name", Ctl: func(u User) any { return u.Name }},
	{Name: "tags", Help: "Tags of the user", Value: func(u User) any { return append([]string{}, u.Tags...) }},
	{Name: "name", HTTP: func(u User) any { return u.Name }},
	{Name: "password_hash", HTTP: func(u User) any { return u.PasswordHash }},
	{Name: "hashing_algorithm", HTTP: func(u User) any { return cmp.Or(u.Algorithm, meta.HashSHA256) }},
	{Name: "limits", HTTP: func(u User) any { return u.Limits }},
	{Name: "old_password", HTTP: func(u User) any { return when(u.OldPassword != nil, u.OldPassword) }},
}}

// Permissions has the columns of permissions.
var Permissions = Table[*meta.Permission]{Columns: []Column[*meta.Permission]{
	{Name: "user", Help: "User name", Value: func(p *meta.Permission) any { return p.User }},
	{Name: "vhost", Help: "Vhost name", Value: func(p *meta.Permission) any { return p.VHost }},
	{
		Name:  "configure",
		Help:  "Pattern of the names that the user may declare and delete",
		Value: func(p *meta.Permission) any { return p.Configure },
	},
	{Name: "write", Help: "Pattern of the names that the user may publish to", Value: func(p *meta.Permission) any { return p.Write }},
	{Name: "read", Help: "Pattern of the names that the user may consume from", Value: func(p *meta.Permission) any { return p.Read }},
}}

// TopicPermissions has the columns of topic permissions.
var TopicPermissions = Table[*meta.TopicPermission]{Columns: []Column[*meta.TopicPermission]{
	{Name: "user", Help: "User name", Value: func(p *meta.TopicPermission) any { return p.User }},
	{Name: "vhost", Help: "Vhost name", Value: func(p *meta.TopicPermission) any { return p.VHost }},
	{Name: "exchange", Help: "Topic exchange", Value: func(p *meta.TopicPermission) any { return p.Exchange }},
	{
		Name:  "write",
		Help:  "Pattern of the routing keys that the user may publish with",
		Value: func(p *meta.TopicPermission) any { return p.Write },
	},
	{
		Name:  "read",
		Help:  "Pattern of the routing keys that the user may bind with",
		Value: func(p *meta.TopicPermission) any { return p.Read },
	},
}}
