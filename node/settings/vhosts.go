package settings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/mq"
)

// NewVHosts holds the defaults for new vhosts. Each VHostPattern is a regular expression that matches vhost
// names.
type NewVHosts struct {
	// QueueType is the default queue type of a vhost that is created without one.
	QueueType string
	// Limits are max-connections, max-queues and max-bytes. The first element that matches applies.
	Limits []DefaultLimits
	// Policies are operator policies. All that match are created.
	Policies []DefaultPolicy
	// Users are created if they do not exist, and get permissions in the vhost.
	Users []DefaultUser
	// Most is the maximum number of vhosts; 0 means no limit.
	Most int
}

// DefaultLimits are limits of new vhosts.
type DefaultLimits struct {
	Name, VHostPattern string
	Limits             map[string]int64
}

// DefaultPolicy is an operator policy of new vhosts.
type DefaultPolicy struct {
	Name, VHostPattern, QueuePattern string
	ApplyTo                          string // empty means all
	Definition                       map[string]int64
}

// DefaultUser is a user of new vhosts. Without a Password, the user cannot log in with one.
type DefaultUser struct {
	Name, VHostPattern, Password string
	Tags                         []string
	Permissions                  Permissions
}

func vhostRows(h *NewVHosts) []Row {
	policies := namedElements(&h.Policies, func(p *DefaultPolicy) *string { return &p.Name }, policyRows)
	policies.accepts = func(name string) bool { return !strings.HasSuffix(name, ".classic_queues") } // RabbitMQ's mirroring options
	return slices.Concat([]Row{
		{Key: "default_queue_type", Env: "WARREN_DEFAULT_QUEUE_TYPE", Value: queueTypeValue(&h.QueueType).printIfSet(), Effect: ForNewVHosts, Example: "quorum",
			Text: "The default queue type of a vhost that is created without one: `classic`, `quorum` or `stream`. A durable queue without a type gets it, unless it is exclusive or auto-delete."},
		{Key: "vhost_max", Value: limitValue(&h.Most), Default: "infinity", Example: "100",
			Text: "The maximum number of vhosts in the cluster."},
	},
		namedElements(&h.Limits, func(l *DefaultLimits) *string { return &l.Name }, limitRows).rowsWithPrefix("default_limits.vhosts.ID."),
		policies.rowsWithPrefix("default_policies.operator.NAME."),
		namedElements(&h.Users, func(u *DefaultUser) *string { return &u.Name }, vhostUserRows).rowsWithPrefix("default_users.NAME."))
}

func limitRows(l *DefaultLimits) []Row {
	return []Row{
		{Key: "pattern", Value: text(&l.VHostPattern), Effect: ForNewVHosts, Default: ".*", Example: "^tenant-",
			Text: "A regular expression for the vhosts that get the limits with this `ID`. The first matching `ID` in the file applies."},
		{Key: "max_connections", Value: intArgumentValue(&l.Limits, "max-connections", parsePositive), Effect: ForNewVHosts, Example: "100",
			Text: "The vhost's connection limit."},
		{Key: "max_queues", Value: intArgumentValue(&l.Limits, "max-queues", parsePositive), Effect: ForNewVHosts, Example: "1000",
			Text: "The vhost's queue limit."},
		{Key: "max_bytes", Value: intArgumentValue(&l.Limits, meta.MaxBytesLimit, natural(typed.Bytes)), Effect: ForNewVHosts, Example: "10GB",
			Text: "The vhost's quota for the size of its messages."},
	}
}

func policyRows(p *DefaultPolicy) []Row {
	all := []Row{
		{Key: "vhost_pattern", Value: text(&p.VHostPattern), Effect: ForNewVHosts, Default: ".*", Example: "^tenant-",
			Text: "A regular expression for the vhosts that get the operator policy `NAME`."},
		{Key: "queue_pattern", Value: text(&p.QueuePattern), Effect: ForNewVHosts, Default: ".*", Example: "^tmp-",
			Text: "A regular expression for the queues that the policy applies to."},
		{Key: "apply_to", Value: text(&p.ApplyTo).printIfSet(), Effect: ForNewVHosts, Unset: "all queues", Example: "quorum_queues",
			Text: "The queue types that the policy applies to: `all`, `queues`, `classic_queues` or `quorum_queues`."},
	}
	add := func(keys string, parse func(string) (int64, error), example, text string) {
		for key := range strings.FieldsSeq(keys) {
			all = append(all, Row{Key: key, Value: intArgumentValue(&p.Definition, strings.ReplaceAll(key, "_", "-"), parse), Effect: ForNewVHosts, Example: example, Text: text})
		}
	}
	add("expires message_ttl", parsePolicyMs, "1h30m", "The policy's `expires` and `message-ttl`, as a duration or in milliseconds.")
	add("max_length max_in_memory_length delivery_limit", parsePositive, "1000", "The policy's `max-length`, `max-in-memory-length` and `delivery-limit`.")
	add("max_length_bytes max_in_memory_bytes", parseBinaryBytes, "64MB", "The policy's `max-length-bytes` and `max-in-memory-bytes`. `KB`, `MB` and `GB` are powers of 1024.")
	return all
}

func vhostUserRows(u *DefaultUser) []Row {
	permission := func(key string, p *string) Row {
		return Row{Key: key, Value: text(p), Effect: ForNewVHosts, Default: ".*", Example: "^app-", Text: "The user's permissions in each matching vhost."}
	}
	return []Row{
		{Key: "vhost_pattern", Value: text(&u.VHostPattern), Effect: ForNewVHosts, Default: ".*", Example: "^tenant-",
			Text: "A regular expression for the vhosts in which the user `NAME` gets permissions. The user is created if it does not exist."},
		{Key: "password", Value: text(&u.Password).secret().printIfSet(), Effect: ForNewVHosts, Example: "s3cret",
			Text: "The password, if the user is created. Without this key, the user cannot log in with a password."},
		{Key: "tags", Value: commaList(&u.Tags), Effect: ForNewVHosts, Example: "monitoring,management",
			Text: "The tags, separated by commas, if the user is created."},
		permission("configure", &u.Permissions.Configure),
		permission("write", &u.Permissions.Write),
		permission("read", &u.Permissions.Read),
	}
}

// namedElements describes a slice whose elements store their names. A new element gets the rows' defaults.
func namedElements[T any](p *[]T, nameOf func(*T) *string, rows func(*T) []Row) collection[T] {
	find := func(name string) *T {
		name = UnescapeDots(name)
		if i := slices.IndexFunc(*p, func(e T) bool { return *nameOf(&e) == name }); i >= 0 {
			return &(*p)[i]
		}
		var element T
		*nameOf(&element) = name
		applyDefaults(rows(&element))
		*p = append(*p, element)
		return &(*p)[len(*p)-1]
	}
	return collection[T]{elements: *p, nameOf: func(i int) string { return *nameOf(&(*p)[i]) }, accepts: anyName, find: find, rows: rows}
}

// intArgumentValue returns the value for a number in a policy's definition or in a vhost's limits.
func intArgumentValue(m *map[string]int64, name string, parse func(string) (int64, error)) value {
	return mapEntryValue(m, name, func(p *int64) value { return parsedValue(p, parse) })
}

// queueTypeValue returns a value that accepts a queue type or the name of its RabbitMQ module.
func queueTypeValue(p *string) value {
	return setter(p, func(text string) error {
		*p = strings.TrimSuffix(strings.TrimPrefix(text, "rabbit_"), "_queue")
		return nil
	}).printAs(*p)
}

// VHostDefaults converts NewVHosts for the broker, and hashes its passwords.
func (c *Config) VHostDefaults() (d topology.VHostDefaults, err error) {
	h := &c.NewVHosts
	d.QueueType, d.MaxVHosts = h.QueueType, h.Most
	for _, l := range h.Limits {
		d.Limits = append(d.Limits, topology.VHostLimits{VHosts: l.VHostPattern, Limits: l.Limits})
	}
	for _, p := range h.Policies {
		policy := meta.Policy{Name: p.Name, Operator: true, Pattern: p.QueuePattern, ApplyTo: cmp.Or(p.ApplyTo, meta.ApplyToAll)}
		for _, key := range slices.Sorted(maps.Keys(p.Definition)) {
			policy.Definition = append(policy.Definition, mq.Field{Key: key, Value: p.Definition[key]})
		}
		d.Policies = append(d.Policies, topology.VHostPolicy{VHosts: p.VHostPattern, Policy: policy})
	}
	for _, u := range h.Users {
		user := topology.VHostUser{VHosts: u.VHostPattern, User: meta.UserAdd{Name: u.Name, Tags: u.Tags}}
		if u.Password != "" {
			p, err := c.Passwords.New(u.Password)
			if err != nil {
				return d, fmt.Errorf("user %s: %w", u.Name, err)
			}
			user.User.PasswordHash, user.User.Algorithm = p.Hash, p.Algorithm
		}
		user.Permission = meta.PermissionSet{Configure: u.Permissions.Configure, Write: u.Permissions.Write, Read: u.Permissions.Read}
		d.Users = append(d.Users, user)
	}
	return d, nil
}
