package preload

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"warren/broker/metadata"
	"warren/broker/topology"
	"warren/cluster/await"
	"warren/fsm/meta"
	"warren/internal/loglimit"
	"warren/management/api"
	"warren/management/definitions"
	"warren/mq"
	"warren/node/settings"
)

const (
	// importRetryDelay is the delay between attempts to import the definitions.
	importRetryDelay = 250 * time.Millisecond
	// importRefusalsMax is how many times the cluster may reject the definitions before the node gives up. A
	// single rejection can result from a concurrent change, such as another node's import.
	importRefusalsMax = 3
	// importTimeout is how long one attempt may take.
	importTimeout = 10 * time.Minute
	// leadersWait is how long the first import waits for the leaders of the queue groups.
	leadersWait = 3 * time.Second
	// definitionsDigest is the setting that identifies the files of the last complete import.
	definitionsDigest = meta.DefinitionsDigestSetting
	pollInterval      = 50 * time.Millisecond
)

// ErrPassive means that the import must wait until the cluster is a primary.
var ErrPassive = errors.New("a passive cluster imports no definitions")

// Broker is the part of the broker that a Loader uses.
type Broker interface {
	View() *meta.View
	Current(context.Context) (meta.Current, error)
	Leader(mq.GroupID) (node mq.NodeID, term uint64, ok bool)
	Metadata() *metadata.Replica
	Operator() *topology.Operator
}

// Replicas is the part of the node's Raft groups that a Loader uses.
type Replicas interface {
	ShouldInitialize(meta.Current) (bool, error)
	ClusterID() string
	InitialLayout(c meta.Current, groupCount, replicaCount int) ([][]mq.NodeID, []meta.Op)
	Propose(context.Context, ...meta.Op) error
}

// Loader writes the configured initial contents to the metadata: the bootstrap entry and the definitions.
type Loader struct {
	Target   definitions.Cluster
	Broker   Broker
	Replicas Replicas
	Config   func() *settings.Config
	Log      *slog.Logger

	progress atomic.Pointer[string] // see Progress
	throttle loglimit.Limiter
}

// Progress returns the state of a running Import, phrased as the reason why the node is not ready, or nil.
func (l *Loader) Progress() *string { return l.progress.Load() }

// Import imports the configured definitions before the node accepts clients. It waits while the cluster is
// unavailable, and fails if the cluster rejects the files. Every node may
// import them at every start, so the next start completes an import that a crash interrupted.
func (l *Loader) Import(ctx context.Context) error {
	if l.Config().LoadDefinitions == "" {
		return nil
	}
	files, err := Read(l.Config().LoadDefinitions)
	if err != nil {
		return fmt.Errorf("load_definitions: %w", err)
	}
	l.progress.Store(new(NotLoaded))
	defer l.progress.Store(nil)
	l.awaitGroups(ctx)
	for refusals := 0; ; {
		err := l.importFiles(ctx, files)
		if err == nil {
			return nil
		}
		var apiErr *api.Error
		switch {
		case l.Broker.View().IsPassive():
			return ErrPassive
		case !errors.As(err, &apiErr) || apiErr.Exit != api.ExitData:
		default:
			refusals++
			if refusals == importRefusalsMax {
				return fmt.Errorf("load_definitions: %w", err)
			}
		}
		l.throttle.WarnFailed(l.Log, "loading the definitions", err)
		if !await.For(ctx, importRetryDelay) {
			return ctx.Err()
		}
	}
}

// awaitGroups makes the first import wait briefly for leaders, because new queues are placed in groups that have one.
func (l *Loader) awaitGroups(ctx context.Context) {
	if l.Broker.View().QueueCount() > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leadersWait)
	defer cancel()
	await.Until(ctx, pollInterval, func() bool {
		return !slices.ContainsFunc(l.Broker.View().Groups(), func(g meta.Group) bool { _, _, ok := l.Broker.Leader(g.ID); return !ok })
	})
}

// importFiles makes one attempt to import the files.
func (l *Loader) importFiles(ctx context.Context, files Files) error {
	ctx, cancel := context.WithTimeout(ctx, importTimeout)
	defer cancel()
	c, err := l.Broker.Current(ctx) // ensures that the import compares the files with current metadata
	if err != nil {
		return err
	}
	if err := l.recordLinkFiles(ctx, c, files); err != nil {
		return err
	}
	digest := files.Digest()
	lastDigest, recorded := c.View().Setting(definitionsDigest)
	if l.Config().SkipUnchangedDefinitions && lastDigest == digest {
		l.Log.Info("definitions are unchanged; skipping the import", "path", l.Config().LoadDefinitions)
		return nil
	}
	for _, f := range files {
		plan, err := definitions.Import(ctx, l.Target, f.Content)
		if err != nil {
			return fmt.Errorf("%s: %w", f.Path, err)
		}
		for _, what := range plan.Skipped {
			l.Log.Warn("skipped part of the definitions", "file", f.Path, "skipped", what)
		}
		for _, what := range plan.Unchanged {
			l.Log.Warn("left an existing object as it is", "file", f.Path, "unchanged", what)
		}
		if len(plan.SkippedLinks) > 0 {
			digest = "" // the next start retries, perhaps with different keys for links
		}
		l.Log.Info("definitions loaded", "file", f.Path)
	}
	if lastDigest == digest || !recorded && !l.Config().SkipUnchangedDefinitions {
		return nil
	}
	// The digest is written last, so that a node which finds it also finds all of the definitions.
	return l.Replicas.Propose(ctx, meta.SettingPut{Name: definitionsDigest, Value: digest})
}

// NotLoaded is the reason why a node is not ready until it has imported its definitions.
const NotLoaded = "this node has not loaded its definitions yet"
