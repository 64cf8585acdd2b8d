package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/catalog"
	"warren/bridge/dial"
	"warren/bridge/uri"
	"warren/fsm/meta"
	"warren/internal/loglimit"
	"warren/internal/wallclock"
	"warren/management/api"
	"warren/mq"
	"warren/node/peers"
)

const (
	// tickInterval is how often the loops check the inputs that do not change the View: leadership, dead
	// nodes and the lease. They do not tick in a cluster without links.
	tickInterval = 200 * time.Millisecond
	// requestTimeout limits a loop's requests to other nodes. The next round retries them.
	requestTimeout = time.Second
	// opsMax is the maximum number of operations per proposal. It keeps a log entry below 1 MiB.
	opsMax = 1000
)

// Metadata is this node's replica of the metadata. *metadata.Replica implements it.
type Metadata interface {
	View() *meta.View
	Watch() (*meta.View, <-chan struct{})
	Current(context.Context) (meta.Current, error)
	Propose(context.Context, ...meta.Op) ([]meta.Result, error)
	Leads() bool
	Decide(context.Context, func(meta.Current) ([]meta.Op, error)) error
}

// DialFunc opens a connection, which is closed when ctx is done.
type DialFunc[C dial.Connection] func(ctx context.Context, uris []uri.URI, as dial.Identity) (C, uri.URI, error)

// Config holds the dependencies of a Manager.
type Config struct {
	Clock    wallclock.Clock
	ID       mq.NodeID
	Name     string
	Metadata Metadata
	Peers    peers.Network
	Log      *slog.Logger
	// Links returns the links that a View defines.
	Links func(*meta.View) []bridge.Link
	// Incarnation returns this node's current incarnation.
	Incarnation func() mq.IncarnationID
	// Serving reports whether the node accepts clients, and so can run links.
	Serving func() bool
	// Leader returns the leader of a queue group.
	Leader func(mq.GroupID) (node mq.NodeID, term uint64, known bool)
	// EndDead ends the incarnations of nodes that are down.
	EndDead func(context.Context) error
	// Dial and DialAMQP10 open a link's connections.
	Dial       DialFunc[*client.Conn]
	DialAMQP10 DialFunc[*client.Session]
	// CheckURI rejects a URI that a link may not use. user is as in bridge.Link.
	CheckURI func(u uri.URI, user string) error
	// ClusterName identifies this cluster to its peers.
	ClusterName func() string
	// AwaitDemand waits until a queue's demand differs from known, and returns the demand.
	// A queue has demand if it is empty and has a consumer that is ready.
	AwaitDemand func(ctx context.Context, q *meta.Queue, known bool) (bool, error)
}

// Manager assigns, runs and reports links. It implements api.Links, and is safe for concurrent use.
type Manager struct {
	cfg         Config
	linkSets    linkSetCache
	throttle    loglimit.Limiter
	activeTasks atomic.Int64
	wake        chan struct{} // cap 1: a task has ended

	mu       sync.Mutex
	statuses map[meta.LinkID]*status // status of the links that this node owns
}

// New returns a Manager that runs no link yet.
func New(cfg Config) *Manager {
	return &Manager{cfg: cfg, linkSets: linkSetCache{derive: cfg.Links}, wake: make(chan struct{}, 1), statuses: map[meta.LinkID]*status{}}
}

// HandlePeers registers the handlers for the requests of other nodes.
func (m *Manager) HandlePeers() {
	offerCall.Handle(m.cfg.Peers, func(context.Context, string, struct{}) (mq.IncarnationID, error) { return m.offeredIncarnation(), nil })
	statusCall.Handle(m.cfg.Peers, func(context.Context, peers.Filter) []api.LinkStatus { return m.Local() })
}

// Run assigns and runs links until ctx is done. It then stops this node's links and releases them. It must be
// called after the node has started an incarnation.
func (m *Manager) Run(ctx context.Context) {
	var loops sync.WaitGroup
	defer loops.Wait()
	a, s := assigner{Manager: m}, supervisor{Manager: m, tasksByLink: map[meta.LinkID]*task{}}
	loops.Go(func() { m.runLoop(ctx, nil, "assigning links", a.assignFreeLinks) })
	m.runLoop(ctx, m.wake, "supervising links", s.reconcileTasks)
	s.stopAndRelease(context.WithoutCancel(ctx))
}

// Idle reports whether no link is running or stopping on this node.
func (m *Manager) Idle() bool { return m.activeTasks.Load() == 0 }

// runLoop calls step after each metadata change, tick and signal on wake, until ctx is done.
func (m *Manager) runLoop(ctx context.Context, wake <-chan struct{}, name string, step func(context.Context, *linkSet) error) {
	for ctx.Err() == nil {
		set := m.linkSets.forView(m.cfg.Metadata.View())
		m.throttle.WarnFailed(m.cfg.Log, name, step(ctx, set))
		m.awaitNextStep(ctx, wake, set)
	}
}

// awaitNextStep returns when another step is due. A changed parameter or policy makes it due immediately.
// Other changes wait for set.topologyDelay, so that queue churn costs a bounded fraction of a CPU.
func (m *Manager) awaitNextStep(ctx context.Context, wake <-chan struct{}, set *linkSet) {
	start := time.Now()
	timer := time.NewTimer(max(tickInterval, set.topologyDelay))
	defer timer.Stop()
	if !set.view.HasLinks() {
		timer.Stop()
	}
	for changed := false; ; {
		v, updated := m.cfg.Metadata.Watch()
		if rulesChanged, _ := meta.LinkChanges(set.view, v); rulesChanged && v.HasLinks() || v.HasLinks() != set.view.HasLinks() {
			return
		}
		if !changed && v != set.view && v.HasLinks() {
			changed = true
			timer.Reset(set.topologyDelay - time.Since(start))
		}
		select {
		case <-updated:
			continue
		case <-timer.C:
		case <-wake:
		case <-ctx.Done():
		}
		return
	}
}

var errReassigned = errors.New("the link has been restarted, removed or assigned to another node")

// commit proposes operations on links. It returns errReassigned if a record had another epoch.
func (m *Manager) commit(ctx context.Context, ops ...meta.Op) error {
	results, err := m.cfg.Metadata.Propose(ctx, ops...)
	for _, r := range results {
		if r.Error() != nil {
			return r.Error()
		}
		if r.Value == false {
			return errReassigned
		}
	}
	return err
}

// Restart gives a link a new epoch, which makes its owner start it again.
func (m *Manager) Restart(ctx context.Context, id api.LinkID) error {
	c, err := m.cfg.Metadata.Current(ctx)
	if err != nil {
		return err
	}
	set := m.linkSets.forView(c.View())
	if set.links[id] == nil {
		return mq.Errorf(mq.NotFound, "there is no %s", describeLink(id))
	}
	record := set.view.Link(id)
	if _, owned := ownerNode(set.view, record); !owned {
		return nil // it starts when it is assigned
	}
	if err := m.commit(ctx, meta.LinkAssign{ID: id, Epoch: record.Epoch, Owner: record.Owner}); !errors.Is(err, errReassigned) {
		return err
	}
	return nil // a concurrent change has restarted it
}

// Components returns the components that parameters can have.
func (m *Manager) Components() []string { return catalog.Components() }

// Check is CheckParameter for an administrator's new link.
func (m *Manager) Check(component, vhost string, value []byte) ([]api.LinkUse, error) {
	return m.CheckParameter(meta.Parameter{Component: component, VHost: vhost, Value: string(value)}, false)
}

// CheckParameter validates a link parameter, and returns the permissions that its connections to this cluster need.
// If lenient is set, it logs a setting that cannot take effect instead of refusing it.
func (m *Manager) CheckParameter(p meta.Parameter, lenient bool) (uses []api.LinkUse, err error) {
	requirements, err := catalog.Check(p.Component, p.VHost, []byte(p.Value))
	if err != nil {
		return nil, err
	}
	log := m.cfg.Log.With("component", p.Component, "vhost", p.VHost, "name", p.Name)
	if err := requirements.Unsupported; err != nil {
		if !lenient {
			return nil, err
		}
		log.Warn("a link cannot run", "error", err)
	}
	for _, u := range requirements.URIs {
		ineffective := u.URI.CheckEffective()
		if ineffective != nil && lenient {
			log.Warn("a link's URI has an option that cannot take effect", "key", u.Key, "error", ineffective)
			ineffective = nil
		}
		if err := cmp.Or(ineffective, m.cfg.CheckURI(u.URI, p.User)); err != nil {
			return nil, mq.Errorf(mq.PreconditionFailed, "%s: %v", u.Key, err)
		}
		if ignored := u.URI.IgnoredKeys(); ignored != nil {
			log.Warn("a link's URI has query parameters that are meant for other clients, and have no effect", "key", u.Key, "parameters", ignored)
		}
	}
	for _, use := range requirements.Uses {
		uses = append(uses, api.LinkUse(use))
	}
	return uses, nil
}

// ownerNode returns the node that owns a link, or false if the link is free. record may be nil.
func ownerNode(v *meta.View, record *meta.Link) (mq.NodeID, bool) {
	if record == nil {
		return "", false
	}
	return v.IncarnationNode(record.Owner)
}

func describeLink(id meta.LinkID) string {
	if id.Upstream != "" {
		return fmt.Sprintf("%s '%s' from '%s' in vhost '%s'", id.Kind, id.Name, id.Upstream, id.VHost)
	}
	return fmt.Sprintf("%s '%s' in vhost '%s'", id.Kind, id.Name, id.VHost)
}

func (m *Manager) linkLogger(id meta.LinkID) *slog.Logger {
	log := m.cfg.Log.With("kind", id.Kind, "vhost", id.VHost, "link", id.Name)
	if id.Upstream != "" {
		return log.With("upstream", id.Upstream)
	}
	return log
}
