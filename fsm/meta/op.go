package meta

import (
	"warren/internal/fields"
	"warren/mq"
)

// Op is one change to the metadata. The zero value of every Op type can be encoded. One that can change an
// exclusive queue needs a case in queueOf of broker/metadata/unlogged.
type Op interface {
	code() opcode
	// layout works on a copy of the operation, and returns that.
	layout(c *fields.Codec) Op
}

// Operations on the cluster.
type (
	// ClusterInit creates the cluster: its ID, its groups, the first vhost with its exchanges, and the first
	// user. Only the first ClusterInit has an effect.
	ClusterInit struct {
		ClusterID    string
		Groups       [][]mq.NodeID // the replicas of groups 1, 2, …
		DefaultUser  string
		DefaultPass  string // hash, see HashPassword
		DefaultVHost string
	}
	// NodePut adds a node or updates its name and address. The result's Value is its number (uint32).
	NodePut struct {
		ID         mq.NodeID
		Name, Addr string
	}
	// NodeRemove ends a node's incarnation and removes the node.
	NodeRemove struct{ ID mq.NodeID }
	// IncarnationBegin begins a node's incarnation and ends the previous one. The result's Value is the
	// mq.IncarnationID.
	IncarnationBegin struct{ Node mq.NodeID }
	// IncarnationEnd ends an incarnation, and deletes its transient queues with their bindings.
	IncarnationEnd struct{ Incarnation mq.IncarnationID }
	// GroupSet adds a group or updates its replicas.
	GroupSet struct {
		ID       mq.GroupID
		Replicas []mq.NodeID
	}
	// SettingPut sets a cluster setting.
	SettingPut struct{ Name, Value string }
	// SettingDelete removes a cluster setting.
	SettingDelete struct{ Name string }
)

// Operations on vhosts, users, permissions and policies. Deleting a missing object succeeds.
type (
	// VHostPut adds a vhost with the predeclared exchanges, or updates its properties.
	VHostPut struct {
		Name, Description string
		Tags              []string
		DefaultQueueType  string
	}
	// VHostDelete removes a vhost and its contents.
	VHostDelete struct{ Name string }
	// UserPut adds or replaces a user.
	UserPut struct {
		Name         string
		PasswordHash string
		Algorithm    string
		Tags         []string
	}
	// UserDelete removes a user and its permissions.
	UserDelete struct{ Name string }
	// PermissionSet sets a user's permissions in a vhost. The proposer must validate the regular expressions.
	PermissionSet struct {
		User, VHost            string
		Configure, Write, Read string
	}
	// PermissionClear revokes a user's access to a vhost.
	PermissionClear struct{ User, VHost string }
	// UserAdd adds a user, and fails if the user exists.
	UserAdd UserPut
	// UserPassword changes the password of an existing user.
	UserPassword struct{ Name, PasswordHash, Algorithm string }
	// UserTags replaces the tags of an existing user.
	UserTags struct {
		Name string
		Tags []string
	}
	// TopicPermissionSet restricts the routing keys that a user may use on a topic exchange. The proposer
	// must validate the regular expressions.
	TopicPermissionSet TopicPermission
	// TopicPermissionClear removes a user's topic permission for one exchange, or with All for the whole
	// vhost.
	TopicPermissionClear struct {
		User, VHost, Exchange string
		All                   bool
	}
	// PolicySet adds or replaces a policy. The proposer must validate it.
	PolicySet struct{ Policy }
	// PolicyClear removes a policy.
	PolicyClear struct {
		VHost, Name string
		Operator    bool
	}
	// TracingSet turns the tracing of a vhost on or off.
	TracingSet struct {
		VHost string
		On    bool
	}
)

// Operations on the topology of a vhost. The result's Value of a delete, bind
// or unbind is a bool: whether it changed anything.
type (
	// ExchangeDeclare adds an exchange. An existing one must be equivalent.
	ExchangeDeclare struct {
		VHost, Name, Type             string
		Durable, AutoDelete, Internal bool
		Args                          mq.Table
	}
	// ExchangeDelete removes an exchange and the bindings from and to it.
	ExchangeDelete struct {
		VHost, Name string
		IfUnused    bool
	}
	// QueueDeclare adds a queue. An existing one must be equivalent. The result's Value is a Declared. For a
	// transient queue, Owner is set and Group is mq.LocalGroup(Owner).
	QueueDeclare struct {
		VHost, Name                    string
		Durable, Exclusive, AutoDelete bool
		Args                           mq.Table
		Group                          mq.GroupID
		Owner                          mq.IncarnationID
		OwnerConn                      uint64
	}
	// QueueDelete removes a queue and its bindings. If IfID is set, it removes only the queue with that ID,
	// never a later queue of the same name, and VHost and Name may be empty.
	QueueDelete struct {
		VHost, Name string
		IfID        mq.QueueID
	}
	// QueueRedeclare records that a client has declared a queue that exists. The result's Value
	// is false if the queue has been deleted.
	QueueRedeclare struct{ ID mq.QueueID }
	// Bind adds a binding.
	Bind struct{ Binding }
	// Unbind removes a binding.
	Unbind struct{ Binding }
)

func (o ClusterInit) layout(c *fields.Codec) Op {
	c.Text(&o.ClusterID)
	c.List(&o.Groups, func(replicas *[]mq.NodeID, c *fields.Codec) { c.Texts(replicas) })
	c.Text(&o.DefaultUser, &o.DefaultPass, &o.DefaultVHost)
	return o
}

func (o NodePut) layout(c *fields.Codec) Op {
	c.Text(&o.ID)
	c.Text(&o.Name, &o.Addr)
	return o
}

func (o NodeRemove) layout(c *fields.Codec) Op {
	c.Text(&o.ID)
	return o
}

func (o IncarnationBegin) layout(c *fields.Codec) Op {
	c.Text(&o.Node)
	return o
}

func (o IncarnationEnd) layout(c *fields.Codec) Op {
	c.Uint(&o.Incarnation)
	return o
}

func (o GroupSet) layout(c *fields.Codec) Op {
	(*Group)(&o).layout(c)
	return o
}

func (o SettingPut) layout(c *fields.Codec) Op {
	(*Setting)(&o).layout(c)
	return o
}

func (o SettingDelete) layout(c *fields.Codec) Op {
	c.Text(&o.Name)
	return o
}

func (o VHostPut) layout(c *fields.Codec) Op {
	(*VHost)(&o).layout(c)
	return o
}

func (o VHostDelete) layout(c *fields.Codec) Op {
	c.Text(&o.Name)
	return o
}

func (o UserPut) layout(c *fields.Codec) Op {
	(*User)(&o).layout(c)
	return o
}

func (o UserDelete) layout(c *fields.Codec) Op {
	c.Text(&o.Name)
	return o
}

func (o PermissionSet) layout(c *fields.Codec) Op {
	(*Permission)(&o).layout(c)
	return o
}

func (o PermissionClear) layout(c *fields.Codec) Op {
	c.Text(&o.User, &o.VHost)
	return o
}

func (o UserAdd) layout(c *fields.Codec) Op {
	(*User)(&o).layout(c)
	return o
}

func (o UserPassword) layout(c *fields.Codec) Op {
	c.Text(&o.Name, &o.PasswordHash, &o.Algorithm)
	return o
}

func (o UserTags) layout(c *fields.Codec) Op {
	c.Text(&o.Name)
	c.Texts(&o.Tags)
	return o
}

func (o TopicPermissionSet) layout(c *fields.Codec) Op {
	(*TopicPermission)(&o).layout(c)
	return o
}

func (o TopicPermissionClear) layout(c *fields.Codec) Op {
	c.Text(&o.User, &o.VHost, &o.Exchange)
	c.Flags(&o.All)
	return o
}

func (o PolicySet) layout(c *fields.Codec) Op {
	o.Policy.layout(c)
	return o
}

func (o PolicyClear) layout(c *fields.Codec) Op {
	c.Text(&o.VHost, &o.Name)
	c.Flags(&o.Operator)
	return o
}

func (o TracingSet) layout(c *fields.Codec) Op {
	c.Text(&o.VHost)
	c.Flags(&o.On)
	return o
}

func (o ExchangeDeclare) layout(c *fields.Codec) Op {
	c.Text(&o.VHost, &o.Name, &o.Type)
	c.Flags(&o.Durable, &o.AutoDelete, &o.Internal)
	tableLayout(&o.Args, c)
	return o
}

func (o ExchangeDelete) layout(c *fields.Codec) Op {
	c.Text(&o.VHost, &o.Name)
	c.Flags(&o.IfUnused)
	return o
}

func (o QueueDeclare) layout(c *fields.Codec) Op {
	c.Text(&o.VHost, &o.Name)
	c.Flags(&o.Durable, &o.Exclusive, &o.AutoDelete)
	tableLayout(&o.Args, c)
	c.Uint(&o.Group)
	c.Uint(&o.Owner)
	c.Uint(&o.OwnerConn)
	return o
}

func (o QueueDelete) layout(c *fields.Codec) Op {
	c.Text(&o.VHost, &o.Name)
	c.Uint(&o.IfID)
	return o
}

func (o Bind) layout(c *fields.Codec) Op {
	o.Binding.layout(c)
	return o
}

func (o Unbind) layout(c *fields.Codec) Op {
	o.Binding.layout(c)
	return o
}

func (QueueRedeclare) code() opcode { return opQueueRedeclare }

func (o QueueRedeclare) layout(c *fields.Codec) Op {
	c.Uint(&o.ID)
	return o
}
