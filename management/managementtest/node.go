// Package managementtest has a node for tests of what operators see and do. Its metadata are
// in memory, it has no queues, and it notes what it was told to do.
package managementtest

import (
	"context"
	"crypto/x509"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"sync"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
	"warren/mq"
)

// Node implements every service of a management.Source, and returns what a test puts into it.
type Node struct {
	NotReady error          // of Ready
	Counts   api.Stats      // of Stats
	Others   []api.NodeInfo // after its own, of Figures
	Cluster  api.Status
	Err      error // of Status, Declare, PurgeQueue and SetLogLevel
	Asked    int   // queues, by the last Status

	NoMajority   error // of Current
	LoginErr     error
	Tokens       map[string]mq.User // of others than the cluster's users, by what they log in with
	Elsewhere    bool               // others check passwords
	Chosen       definitions.Passwords
	Tags         map[string][]string // of users, whose passwords are their names
	Open         []api.Connection    // of clients, like the next two
	OpenChannels []api.Channel
	Subscribed   []api.Consumer
	Led          []api.LedQueue
	Closed       []string // names and reasons of connections, as they were closed

	Restricted api.Restrictions
	Links      Links
	Streams    Streams

	Provider api.SignIn // of SignIn
	Secret   string
	Local    []string    // the loopback users
	Loading  bool        // its definitions
	State    *meta.State // of View; made at its first use
	index    uint64
	mu       sync.Mutex        // guards deeds while definitions are imported
	Deeds    []string          // what was done to queues
	Made     []string          // by Declare, without what is as if nothing was said
	Asking   func(*meta.Queue) // called by QueueStatus, if set

	Events   []mq.Event    // that were noted
	Refused  []api.Refusal // of Refusals
	Messages []api.Message // in every queue
	Browsed  api.Browse    // the last question about them
	Ordered  []api.MoveOrder
	Moving   []api.Move

	Stored []Kept // messages, for backups
	Broken error  // of reading them, after the last one
}

// Form makes the metadata of a cluster with the user guest and vhost "/".
func (n *Node) Form() *meta.State {
	if n.State == nil {
		n.State = meta.New()
		n.Apply(meta.ClusterInit{ClusterID: "c1", Groups: [][]mq.NodeID{{"a1"}}, DefaultUser: "guest", DefaultVHost: "/"})
		n.Apply(meta.NodePut{ID: "a1", Name: "node1"})
	}
	return n.State
}

// Apply applies a change of the metadata as the log would.
func (n *Node) Apply(op meta.Op) meta.Result {
	n.index++
	results, _, err := n.State.Apply(n.index, 1, meta.AppendEntry(nil, 1, 0, op))
	if err != nil {
		panic(err)
	}
	return results[0]
}

// Note keeps an event in Events.
func (n *Node) Note(e mq.Event) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.Events = append(n.Events, e)
}

// Refusals are those in Refused.
func (n *Node) Refusals(context.Context) []api.Refusal {
	return append([]api.Refusal(nil), n.Refused...)
}

// Current is the View, unless NoMajority is set.
func (n *Node) Current(context.Context) (meta.Current, error) {
	if n.NoMajority != nil {
		return meta.Current{}, n.NoMajority
	}
	return meta.Certify(n.View()), nil
}

func (n *Node) ControlSecret() string { return n.Secret }

// OwnUsers log in unless Elsewhere is set.
func (n *Node) OwnUsers() bool { return !n.Elsewhere }

// SignIn is what is in Provider.
func (n *Node) SignIn() api.SignIn { return n.Provider }

func (n *Node) Ready() error { return n.NotReady }

// OwnFigures have what is in Counts.
func (n *Node) OwnFigures() api.NodeInfo {
	return api.NodeInfo{Stats: n.Counts, MemoryLimit: 1000, Files: 7, DiskAlarm: true}
}

// OwnConnections and OwnChannels are those in Open and OpenChannels.
func (n *Node) OwnConnections() []api.Connection { return n.Open }

func (n *Node) OwnChannels() []api.Channel { return n.OpenChannels }

// OwnExchange counts for one of them.
func (n *Node) OwnExchange(_, name string) uint64 {
	if name == "amq.topic" {
		return 8
	}
	return 0
}

// OwnQueues are those in Led.
func (n *Node) OwnQueues(visit func(*api.LedQueue)) {
	for i := range n.Led {
		visit(&n.Led[i])
	}
}

func (n *Node) Stats() api.Stats { return n.Counts }

// Status is what is in Cluster.
func (n *Node) Status(_ context.Context, maxQueues int) (api.Status, error) {
	n.Asked = maxQueues
	return n.Cluster, n.Err
}

// Critical has every node that runs count.
func (n *Node) Critical(context.Context) ([]uint64, error) {
	return n.Cluster.Critical(func(string, uint64) bool { return true }), n.Err
}

// Login takes a user's name for the password. The user guest has to be here.
func (n *Node) Login(_ context.Context, c mq.Credentials) (mq.User, error) {
	if u, ok := n.Tokens[c.Password]; ok {
		return u, nil
	}
	tags, ok := n.Tags[c.User]
	if n.LoginErr == nil && (!ok || c.User != c.Password || c.User == "guest" && !c.Loopback) {
		return mq.User{}, mq.Errorf(mq.AccessRefused, "Login was refused")
	}
	u := mq.User{Name: c.User, Tags: tags}
	if own := n.View().User(c.User); own != nil && own.CheckPassword(c.Password) {
		u.Hash = own.PasswordHash
	}
	return u, n.LoginErr
}

// LoginByCertificate takes the common name for the user.
func (n *Node) LoginByCertificate(_ context.Context, c *x509.Certificate, _ mq.Credentials) (mq.User, error) {
	tags, ok := n.Tags[c.Subject.CommonName]
	if !ok {
		return mq.User{}, mq.Errorf(mq.AccessRefused, "there is no such user")
	}
	return mq.User{Name: c.Subject.CommonName, Tags: tags}, nil
}

// LoopbackUsers returns Local.
func (n *Node) LoopbackUsers() []string { return n.Local }

// Importing returns Loading.
func (n *Node) Importing() bool { return n.Loading }

// AllowJoin answers Err.
func (n *Node) AllowJoin(context.Context, string) error { return n.Err }

// ForgetNode answers Err.
func (n *Node) ForgetNode(context.Context, string) error { return n.Err }

// Shrink answers Err.
func (n *Node) Shrink(context.Context, string) error { return n.Err }

// RegroupQueue answers Err.
func (n *Node) RegroupQueue(context.Context, *meta.Queue, uint64) error { return n.Err }

// Rebalance answers Err.
func (n *Node) Rebalance(context.Context) error { return n.Err }

// Drain answers Err.
func (n *Node) Drain(context.Context) error { return n.Err }

// Revive answers Err.
func (n *Node) Revive(context.Context) error { return n.Err }

// ReloadCertificates answers Err.
func (n *Node) ReloadCertificates() error { return n.Err }

func (n *Node) View() *meta.View { return n.Form().View() }

// Passwords are kept as Chosen says.
func (n *Node) Passwords() *definitions.Passwords { return &n.Chosen }

// Administer applies a change.
func (n *Node) Administer(_ context.Context, op meta.Op) (bool, error) {
	n.Form()
	r := n.Apply(op)
	changed, _ := r.Value.(bool)
	return changed, r.Error()
}

// AdministerAll applies changes up to the first that is refused.
func (n *Node) AdministerAll(ctx context.Context, all []meta.Op) (int, error) {
	for i, op := range all {
		if _, err := n.Administer(ctx, op); err != nil {
			return i, err
		}
	}
	return len(all), nil
}

// SetMaintenance returns Err.
func (n *Node) SetMaintenance(context.Context, string, bool) error { return n.Err }

// CheckChange refuses one regular expression.
func (n *Node) CheckChange(op meta.Op) error {
	if p, ok := op.(meta.PermissionSet); ok && p.Read == "(" {
		return mq.Errorf(mq.PreconditionFailed, "invalid regular expression")
	}
	return nil
}

// CheckDeclaration knows one type of exchange that is not here.
func (n *Node) CheckDeclaration(_ string, op mq.Op) error {
	if x, ok := op.(mq.ExchangeDeclare); ok && x.Type == "x-jms-topic" {
		return mq.Errorf(mq.NotImplemented, "there are no exchanges of type '%s' here", x.Type)
	}
	return nil
}

// CheckBinding accepts every binding.
func (n *Node) CheckBinding(*meta.Exchange, *meta.Binding, *meta.Queue) error { return nil }

// Declare notes what is declared.
func (n *Node) Declare(_ context.Context, operator, vhost string, op mq.Op) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.Deeds = append(n.Deeds, fmt.Sprintf("%s declares in %s %+v", operator, vhost, op))
	n.Made = append(n.Made, formatOp(op))
	return n.Err
}

// formatOp shows the fields of an operation that are set.
func formatOp(op mq.Op) string {
	v := reflect.ValueOf(op)
	var set []string
	for i := range v.NumField() {
		if !v.Field(i).IsZero() {
			set = append(set, fmt.Sprintf("%s:%v", v.Type().Field(i).Name, v.Field(i)))
		}
	}
	return fmt.Sprintf("%s{%s}", v.Type().Name(), strings.Join(set, " "))
}

// DeclareIn makes a queue in a group.
func (n *Node) DeclareIn(name string, group mq.GroupID) {
	n.Form()
	n.Apply(meta.QueueDeclare{VHost: "/", Name: name, Durable: true, Group: group})
}

// DeleteQueue notes it, and takes every queue for one in use.
func (n *Node) DeleteQueue(_ context.Context, operator string, q *meta.Queue, ifUnused, ifEmpty bool) (uint32, error) {
	if ifUnused {
		return 0, mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' in use", q.Name, q.VHost)
	}
	n.Deeds = append(n.Deeds, fmt.Sprint(operator, " deletes ", q.Name, ifEmpty))
	return 7, nil
}

// PurgeQueue notes it.
func (n *Node) PurgeQueue(_ context.Context, q *meta.Queue) (uint32, error) {
	n.Deeds = append(n.Deeds, "purge "+q.Name)
	return 7, n.Err
}

// QueueStatus knows nothing of queues named lost, and waits as long as it may for those named hung.
func (n *Node) QueueStatus(ctx context.Context, q *meta.Queue) api.Queue {
	if n.Asking != nil {
		n.Asking(q)
	}
	if q.Name == "hung" {
		<-ctx.Done()
	}
	if strings.HasPrefix(q.Name, "lost") || q.Name == "hung" {
		return api.Queue{Ready: -1, Unacked: -1, Consumers: -1}
	}
	return api.Queue{Leader: "a1", Ready: 5, Unacked: 2, Consumers: 1}
}

// Connections are those in Open.
func (n *Node) Connections(_ context.Context, name string) (out []api.Connection) {
	for _, c := range n.Open {
		if name == "" || name == c.Name {
			out = append(out, c)
		}
	}
	return out
}

func (n *Node) Channels(context.Context) []api.Channel { return n.OpenChannels }

func (n *Node) Consumers(context.Context, string, string) []api.Consumer { return n.Subscribed }

// CloseConnection notes it. Connections in the state gone cannot be closed.
func (n *Node) CloseConnection(_ context.Context, c api.Connection, reason string) bool {
	n.Closed = append(n.Closed, c.Name+" on "+c.NodeID+": "+reason)
	return c.State != "gone"
}

// SetLogLevel notes the level.
func (n *Node) SetLogLevel(level slog.Level) error {
	n.Deeds = append(n.Deeds, "log "+level.String())
	return n.Err
}

// SetMemoryHighWatermark notes it.
func (n *Node) SetMemoryHighWatermark(share float64, bytes uint64) error {
	n.Deeds = append(n.Deeds, fmt.Sprint("memory ", share, bytes))
	return nil
}

func (n *Node) SetDiskFreeLimit(bytes uint64) { n.Deeds = append(n.Deeds, fmt.Sprint("disk ", bytes)) }

// Environment has two settings.
func (n *Node) Environment() []api.Setting {
	return []api.Setting{{Key: "node_name", Value: "node1"}, {Key: "heartbeat", Value: "60"}}
}

func (n *Node) Stop() { n.Deeds = append(n.Deeds, "stop") }

// Figures are those of Stats.
func (n *Node) Figures(context.Context) []api.NodeInfo {
	return append([]api.NodeInfo{{Stats: n.Counts}}, n.Others...)
}

// Bind binds a queue in vhost "/", with one argument.
func (n *Node) Bind(exchange, queue, key, argument string, value any) {
	n.Apply(meta.Bind{Binding: meta.Binding{VHost: "/", Source: exchange, Destination: queue, Key: key, Args: mq.Table{{Key: argument, Value: value}}}})
}

// Session is one whose changes are those of Declare.
func (n *Node) Session(_ context.Context, user mq.User, vhost string) (api.Client, error) {
	return &client{node: n, user: user.Name, vhost: vhost}, nil
}

type client struct {
	api.Client  // nil: there are no messages
	node        *Node
	user, vhost string
}

func (c *client) Change(ctx context.Context, op mq.Op) (mq.Reply, error) {
	return mq.Reply{}, c.node.Declare(ctx, c.user, c.vhost, op)
}

func (c *client) Close() error { return nil }

// Trends knows of queues what QueueStatus does, and nothing of the past.
func (n *Node) Trends(_ context.Context, refs []api.ObjectRef, _ api.Ranges) []api.Trends {
	all := make([]api.Trends, len(refs))
	for i, t := range refs {
		if q := n.View().QueueByID(mq.QueueID(t.ID)); t.Kind == api.ObjectQueue && !strings.HasPrefix(q.Name, "lost") {
			all[i] = api.Trends{"messages_ready": {Now: 5}, "messages_unacknowledged": {Now: 2}, "consumers": {Now: 1}, "message_bytes": {Now: 700}}
		}
	}
	return all
}

// Rank knows no column.
func (n *Node) Rank(context.Context, string) map[mq.QueueID]float64 { return nil }

func (n *Node) Leader(*meta.Queue) mq.NodeID { return "a1" }

// Path knows one step.
func (n *Node) Path(_, exchange, key string, _ mq.Table) ([]api.Step, bool, error) {
	return []api.Step{{Exchange: exchange, Why: "name", Destination: key, DestinationType: "queue"}}, false, nil
}

func (n *Node) Rights(string, string, string, string) []api.Right { return nil }

// MayUse goes by the permission to read, and takes it for the beginning of a name.
func (n *Node) MayUse(user mq.User, vhost string) func(kind, name string) bool {
	p := n.View().Permission(user.Name, vhost)
	return func(_, name string) bool { return p != nil && p.Read != "" && strings.HasPrefix(name, p.Read) }
}

// Restrictions returns Restricted.
func (n *Node) Restrictions() api.Restrictions { return n.Restricted }

// SetAppStopped fails with Err.
func (n *Node) SetAppStopped(context.Context, bool) error { return n.Err }

// AppStopped is never so.
func (n *Node) AppStopped() bool { return false }
