// Package managementtest provides a fake node for tests of the management packages. It keeps its metadata in
// memory, has no real queues, and records the calls that it receives.
package managementtest

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"

	"warren/fsm/meta"
	"warren/internal/wallclock"
	"warren/management/api"
	"warren/management/definitions"
	"warren/mq"
)

// Node implements every service of a management.Source, and returns the values that a test sets.
type Node struct {
	NotReady      error          // returned by Ready
	Counts        api.Stats      // returned by Stats
	OtherNodes    []api.NodeInfo // reports of other nodes, returned by Figures
	Cluster       api.Status
	Err           error // returned by Status, Declare, PurgeQueue, SetLogLevel and others
	LastMaxQueues int   // argument of the last Status call

	NoMajority        error // returned by Current
	LoginErr          error
	Tokens            map[string]mq.User // external users, by password or token
	ExternalAuth      bool               // an external backend verifies passwords
	PasswordConfig    definitions.Passwords
	Tags              map[string][]string // by user; each password equals the user name
	OpenConnections   []api.Connection
	OpenChannels      []api.Channel
	OpenConsumers     []api.Consumer
	LedQueues         []api.LedQueue
	ClosedConnections []string // names and reasons of closed connections, in order

	HTTPRestrictions api.Restrictions
	Links            Links
	Streams          Streams

	Provider          api.SignIn // returned by SignIn
	Secret            string
	LoopbackUserNames []string
	ImportPending     bool        // returned by Importing
	State             *meta.State // created on first use
	index             uint64
	mu                sync.Mutex        // guards Calls while definitions are imported
	Calls             []string          // descriptions of the recorded calls
	DeclaredOps       []string          // operations passed to Declare, without their zero fields
	DeclareErr        error             // fails only declarations
	OnQueueStatus     func(*meta.Queue) // called by QueueStatus, if set

	Events      []mq.Event        // recorded by Note
	RefusalLog  []api.Refusal     // returned by Refusals
	Messages    []api.Message     // in every queue
	Sample      api.MessageSample // of every queue
	LastBrowse  api.Browse        // the last Browse request
	MoveOrders  []api.MoveOrder
	ActiveMoves []api.Move

	StoredMessages []StoredMessage // messages, for backups
	CaptureErr     error           // returned after the last message of a capture
}

// Bootstrap initializes the metadata, once, at the newest feature level, with the user guest and the vhost "/".
func (n *Node) Bootstrap() *meta.State {
	if n.State == nil {
		n.State = meta.New()
		n.Apply(meta.ClusterInit{ClusterID: "c1", Groups: [][]mq.NodeID{{"a1"}}, DefaultUser: "guest", DefaultVHost: "/"})
		n.Apply(meta.SetLevel(meta.LevelNewest))
		n.Apply(meta.NodePut{ID: "a1", Name: "node1"})
	}
	return n.State
}

// Apply applies a metadata change as if it had been committed.
func (n *Node) Apply(op meta.Op) meta.Result {
	n.index++
	results, _, err := n.State.Apply(n.index, 1, meta.AppendEntry(nil, 1, 0, op))
	if err != nil {
		panic(err)
	}
	return results[0]
}

// Note appends to Events.
func (n *Node) Note(e mq.Event) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.Events = append(n.Events, e)
}

// Refusals returns RefusalLog.
func (n *Node) Refusals(context.Context) []api.Refusal {
	return append([]api.Refusal(nil), n.RefusalLog...)
}

// Current returns the View, or NoMajority if that is set.
func (n *Node) Current(context.Context) (meta.Current, error) {
	if n.NoMajority != nil {
		return meta.Current{}, n.NoMajority
	}
	return meta.Certify(n.View()), nil
}

func (n *Node) ControlSecret() string { return n.Secret }

// OwnUsers reports true unless ExternalAuth is set.
func (n *Node) OwnUsers() bool { return !n.ExternalAuth }

func (n *Node) SignIn() api.SignIn { return n.Provider }

func (n *Node) Ready() error { return n.NotReady }

// Service agrees with Ready.
func (n *Node) Service() api.Service {
	if n.NotReady != nil {
		return api.Service{State: api.ServiceNone, Reason: n.NotReady.Error()}
	}
	return api.Service{State: api.ServiceFull, Ready: true}
}

// OwnFigures returns Counts with fixed resource values.
func (n *Node) OwnFigures() api.NodeInfo {
	return api.NodeInfo{Stats: n.Counts, MemoryLimit: 1000, Files: 7, DiskAlarm: true}
}

func (n *Node) OwnConnections() []api.Connection { return n.OpenConnections }

func (n *Node) OwnChannels(yield func(api.Channel) bool) { slices.Values(n.OpenChannels)(yield) }

// CheckChannelList returns nil.
func (*Node) CheckChannelList() error { return nil }

// CheckConsumerList returns nil.
func (*Node) CheckConsumerList() error { return nil }

// OwnExchange counts 8 messages for amq.topic, otherwise none.
func (n *Node) OwnExchange(_, name string) mq.MessageStats {
	if name == "amq.topic" {
		return mq.MessageStats{Publish: 8, DropUnroutable: 2}
	}
	return mq.MessageStats{}
}

// OwnQueues calls visit for each of LedQueues.
func (n *Node) OwnQueues(visit func(*api.LedQueue)) {
	for i := range n.LedQueues {
		visit(&n.LedQueues[i])
	}
}

func (n *Node) Stats() api.Stats { return n.Counts }

// Status returns Cluster.
func (n *Node) Status(_ context.Context, maxQueues int) (api.Status, error) {
	n.LastMaxQueues = maxQueues
	return n.Cluster, n.Err
}

// Critical treats the replicas of every live node as healthy.
func (n *Node) Critical(context.Context) ([]uint64, error) {
	return n.Cluster.Critical(func(string, uint64) bool { return true }), n.Err
}

// Login accepts a password that equals the user name. The user guest must be local.
func (n *Node) Login(_ context.Context, c mq.Credentials) (mq.User, error) {
	if u, ok := n.Tokens[c.Password]; ok {
		return u, nil
	}
	tags, ok := n.Tags[c.User]
	if n.LoginErr == nil && (!ok || c.User != c.Password || c.User == "guest" && !c.Loopback) {
		return mq.User{}, mq.Errorf(mq.AccessRefused, "Login was refused")
	}
	u := mq.User{Name: c.User, Tags: tags}
	if stored := n.View().User(c.User); stored != nil && stored.CheckPassword(c.Password) {
		u.Hash = stored.PasswordHash
	}
	return u, n.LoginErr
}

// LoginByCertificate uses the common name as the user name.
func (n *Node) LoginByCertificate(_ context.Context, c *x509.Certificate, _ mq.Credentials) (mq.User, error) {
	tags, ok := n.Tags[c.Subject.CommonName]
	if !ok {
		return mq.User{}, mq.Errorf(mq.AccessRefused, "there is no such user")
	}
	return mq.User{Name: c.Subject.CommonName, Tags: tags}, nil
}

func (n *Node) LoopbackUsers() []string { return n.LoopbackUserNames }

func (n *Node) Importing() bool { return n.ImportPending }

func (n *Node) AllowJoin(context.Context, string) error { return n.Err }

func (n *Node) ForgetNode(context.Context, string) error { return n.Err }

func (n *Node) Shrink(context.Context, string) error { return n.Err }

func (n *Node) SetReplicaCount(context.Context, int) error { return n.Err }

func (n *Node) RegroupQueue(context.Context, *meta.Queue, uint64) error { return n.Err }

func (n *Node) Rebalance(context.Context) error { return n.Err }

func (n *Node) Drain(context.Context) error { return n.Err }

func (n *Node) DrainUntilRestart(context.Context) (bool, error) { return false, n.Err }

// UnmovedQueues implements command.Maintenance.
func (n *Node) UnmovedQueues() int { return 0 }

func (n *Node) Revive(context.Context) error { return n.Err }

func (n *Node) ReloadCertificates() error { return n.Err }

func (n *Node) ConfigFiles() []string { return []string{"/etc/warren/warren.conf"} }

// Plugins reports that only the management plugin is active.
func (n *Node) Plugins() api.Plugins {
	return api.Plugins{PluginList: api.PluginList{File: "/etc/warren/enabled_plugins"}, Active: []string{"rabbitmq_management"}}
}

func (n *Node) ApplyPlugins() error { return n.Err }

func (n *Node) View() *meta.View { return n.Bootstrap().View() }

func (n *Node) Passwords() *definitions.Passwords { return &n.PasswordConfig }

// Clock returns this machine's clock.
func (*Node) Clock() wallclock.Reading { return nil }

// IsTimeInDoubt implements definitions.Cluster.
func (*Node) IsTimeInDoubt() bool { return false }

// Administer applies a change.
func (n *Node) Administer(_ context.Context, op meta.Op) (bool, error) {
	n.Bootstrap()
	r := n.Apply(op)
	changed, _ := r.Value.(bool)
	return changed, r.Error()
}

// AdministerAll applies changes up to the first that is refused.
func (n *Node) AdministerAll(ctx context.Context, ops []meta.Op) (int, error) {
	for i, op := range ops {
		if _, err := n.Administer(ctx, op); err != nil {
			return i, err
		}
	}
	return len(ops), nil
}

func (n *Node) SetMaintenance(context.Context, string, bool) error { return n.Err }

// CheckChange rejects one fixed permission pattern, and accepts all other changes.
func (n *Node) CheckChange(op meta.Op) error {
	if p, ok := op.(meta.PermissionSet); ok && p.Read == "(" {
		return mq.Errorf(mq.PreconditionFailed, "invalid regular expression")
	}
	return nil
}

// CheckDeclaration rejects the exchange type x-lvc.
func (n *Node) CheckDeclaration(_ string, op mq.Op) error {
	if x, ok := op.(mq.ExchangeDeclare); ok && x.Type == "x-lvc" {
		return mq.Errorf(mq.NotImplemented, "there are no exchanges of type '%s' here", x.Type)
	}
	return nil
}

func (n *Node) CheckBinding(*meta.Exchange, *meta.Binding, *meta.Queue) error { return nil }

// Declare records the declaration.
func (n *Node) Declare(_ context.Context, operator, vhost string, op mq.Op) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.Calls = append(n.Calls, fmt.Sprintf("%s declares in %s %+v", operator, vhost, op))
	n.DeclaredOps = append(n.DeclaredOps, formatOp(op))
	return cmp.Or(n.DeclareErr, n.Err)
}

// formatOp formats the non-zero fields of an operation.
func formatOp(op mq.Op) string {
	v := reflect.ValueOf(op)
	var fields []string
	for i := range v.NumField() {
		if !v.Field(i).IsZero() {
			fields = append(fields, fmt.Sprintf("%s:%v", v.Type().Field(i).Name, v.Field(i)))
		}
	}
	return fmt.Sprintf("%s{%s}", v.Type().Name(), strings.Join(fields, " "))
}

// DeclareIn adds a durable queue to a group.
func (n *Node) DeclareIn(name string, group mq.GroupID) {
	n.Bootstrap()
	n.Apply(meta.QueueDeclare{VHost: "/", Name: name, Durable: true, Group: group})
}

// DeleteQueue records the call. It treats every queue as in use.
func (n *Node) DeleteQueue(_ context.Context, operator string, q *meta.Queue, ifUnused, ifEmpty bool) (uint32, error) {
	if ifUnused {
		return 0, mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' in use", q.Name, q.VHost)
	}
	n.Calls = append(n.Calls, fmt.Sprint(operator, " deletes ", q.Name, ifEmpty))
	return 7, nil
}

// PurgeQueue records the call.
func (n *Node) PurgeQueue(_ context.Context, q *meta.Queue) (uint32, error) {
	n.Calls = append(n.Calls, "purge "+q.Name)
	return 7, n.Err
}

// PauseQueue applies the change.
func (n *Node) PauseQueue(_ context.Context, q *meta.Queue, paused bool) error {
	n.Apply(meta.QueuePause{VHost: q.VHost, Name: q.Name, Paused: paused})
	return n.Err
}

// QueueStatus returns unknown counts for queues named lost*, and blocks until ctx ends for a queue named
// hung.
func (n *Node) QueueStatus(ctx context.Context, q *meta.Queue) api.Queue {
	if n.OnQueueStatus != nil {
		n.OnQueueStatus(q)
	}
	if q.Name == "hung" {
		<-ctx.Done()
	}
	if strings.HasPrefix(q.Name, "lost") || q.Name == "hung" {
		return api.Queue{Ready: -1, Unacked: -1, Consumers: -1}
	}
	return api.Queue{Leader: "a1", Ready: 5, Unacked: 2, Consumers: 1}
}

// QueueStatuses calls QueueStatus for each queue.
func (n *Node) QueueStatuses(ctx context.Context, queues []*meta.Queue) (all []api.Queue) {
	for _, q := range queues {
		all = append(all, n.QueueStatus(ctx, q))
	}
	return all
}

// Connections returns the matching OpenConnections.
func (n *Node) Connections(_ context.Context, name string) (out []api.Connection) {
	for _, c := range n.OpenConnections {
		if name == "" || name == c.Name {
			out = append(out, c)
		}
	}
	return out
}

func (n *Node) Channels(context.Context) []api.Channel { return n.OpenChannels }

func (n *Node) Consumers(context.Context, string, string) []api.Consumer { return n.OpenConsumers }

// Holders returns none.
func (n *Node) Holders(context.Context, api.HolderQuery) []api.Holder { return nil }

func (n *Node) Sessions(context.Context, api.Connection) ([]api.Session, error) { return nil, nil }

// CloseConnection records the call. It fails for a connection in the state "gone".
func (n *Node) CloseConnection(_ context.Context, c api.Connection, reason string) bool {
	n.ClosedConnections = append(n.ClosedConnections, c.Name+" on "+c.NodeID+": "+reason)
	return c.State != "gone"
}

// SetLogLevel records the call.
func (n *Node) SetLogLevel(level slog.Level) error {
	n.Calls = append(n.Calls, "log "+level.String())
	return n.Err
}

// SetMemoryHighWatermark records the call.
func (n *Node) SetMemoryHighWatermark(share float64, bytes uint64) error {
	n.Calls = append(n.Calls, fmt.Sprint("memory ", share, bytes))
	return nil
}

func (n *Node) SetDiskFreeLimit(bytes uint64) { n.Calls = append(n.Calls, fmt.Sprint("disk ", bytes)) }

// Environment returns two settings.
func (n *Node) Environment() []api.Setting {
	return []api.Setting{{Key: "node_name", Value: "node1"}, {Key: "heartbeat", Value: "60"}}
}

func (n *Node) Stop() { n.Calls = append(n.Calls, "stop") }

// Figures returns Counts, followed by OtherNodes.
func (n *Node) Figures(context.Context) []api.NodeInfo {
	return append([]api.NodeInfo{{Stats: n.Counts}}, n.OtherNodes...)
}

// Bind binds a queue in vhost "/", with one argument.
func (n *Node) Bind(exchange, queue, key, argument string, value any) {
	n.Apply(meta.Bind{Binding: meta.Binding{VHost: "/", Source: exchange, Destination: queue, Key: key, Args: mq.Table{{Key: argument, Value: value}}}})
}

// Session returns a client that passes its changes to Declare.
func (n *Node) Session(_ context.Context, user mq.User, vhost string) (api.Client, error) {
	return &client{node: n, user: user.Name, vhost: vhost}, nil
}

type client struct {
	api.Client  // nil: message operations are not supported
	node        *Node
	user, vhost string
}

func (c *client) Change(ctx context.Context, op mq.Op) (mq.Reply, error) {
	return mq.Reply{}, c.node.Declare(ctx, c.user, c.vhost, op)
}

func (c *client) Close() error { return nil }

// Trends returns the same queue counts as QueueStatus, without history.
func (n *Node) Trends(_ context.Context, refs []api.ObjectRef, _ api.Ranges) []api.Trends {
	trends := make([]api.Trends, len(refs))
	for i, t := range refs {
		if q := n.View().QueueByID(mq.QueueID(t.ID)); t.Kind == api.ObjectQueue && !strings.HasPrefix(q.Name, "lost") {
			trends[i] = api.Trends{"messages_ready": {Now: 5}, "messages_unacknowledged": {Now: 2}, "consumers": {Now: 1}, "message_bytes": {Now: 700}}
		}
	}
	return trends
}

func (n *Node) Rank(context.Context, string) map[mq.QueueID]float64 { return nil }

func (n *Node) Leader(*meta.Queue) mq.NodeID { return "a1" }

// Path returns a single step.
func (n *Node) Path(_, exchange, key string, _ mq.Table) ([]api.Step, bool, error) {
	return []api.Step{{Exchange: exchange, Why: "name", Destination: key, DestinationType: "queue"}}, false, nil
}

func (n *Node) Rights(string, string, string, string) []api.Right { return nil }

// MayUse treats the user's read permission as a name prefix.
func (n *Node) MayUse(user mq.User, vhost string) func(kind, name string) bool {
	p := n.View().Permission(user.Name, vhost)
	return func(_, name string) bool { return p != nil && p.Read != "" && strings.HasPrefix(name, p.Read) }
}

func (n *Node) Restrictions() api.Restrictions { return n.HTTPRestrictions }

func (n *Node) SetAppStopped(context.Context, bool) error { return n.Err }

func (n *Node) AppStopped() bool { return false }

// Forecast implements command.Explainer for empty queues.
func (n *Node) Forecast(_ context.Context, _ *meta.View, proposed []*meta.Queue) map[mq.QueueID]api.Forecast {
	all := map[mq.QueueID]api.Forecast{}
	for _, q := range proposed {
		all[q.ID] = api.Forecast{}
	}
	return all
}
