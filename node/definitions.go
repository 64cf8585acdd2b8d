package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"warren/cluster/identity"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
	"warren/mq"
	"warren/node/groups"
	"warren/node/preload"
)

const (
	// definitionsRetry is the pause between two attempts to import the definitions.
	definitionsRetry = 250 * time.Millisecond
	// definitionsRefusalsMax is how often the cluster may refuse the definitions before the node
	// gives up. One refusal can come from a concurrent change, such as another node's import.
	definitionsRefusalsMax = 3
	// definitionsWait is how long one attempt may take.
	definitionsWait = 10 * time.Minute
	// leadersWait is how long the first import waits for the leaders of the queue groups.
	leadersWait = 3 * time.Second
	// definitionsDigest is the setting that identifies the files of the last complete import.
	definitionsDigest = "definitions_digest"
)

// makesDefaultUser reports whether a new cluster has DefaultUser. As in RabbitMQ, definitions
// replace that user.
func (c *Config) makesDefaultUser() bool { return c.LoadDefinitions == "" || c.KeepDefaultUser }

// CheckDefinitions returns the errors in LoadDefinitions that can be found without a cluster,
// and advice.
func (c *Config) CheckDefinitions() (advice []string, err error) {
	if c.LoadDefinitions == "" {
		return nil, nil
	}
	files, err := preload.Read(c.LoadDefinitions)
	if err != nil {
		return nil, fmt.Errorf("load_definitions: %w", err)
	}
	fresh := preload.Assumed{Level: FeatureLevel, VHosts: []string{c.DefaultVHost}, Passwords: c.Passwords}
	for _, u := range c.NewVHosts.Users {
		fresh.Users = append(fresh.Users, u.Name)
	}
	if c.KeepDefaultUser {
		fresh.Users = append(fresh.Users, c.DefaultUser)
	}
	defined := files.Names().Defined
	switch {
	case c.KeepDefaultUser || slices.Contains(defined, c.DefaultUser):
	case len(defined) == 0 && len(fresh.Users) == 0:
		advice = append(advice, "the definitions have no user, and a new cluster that loads definitions has no default user: add one to them, or set definitions.keep_default_user = true")
	case c.DefaultUser != Default().DefaultUser:
		advice = append(advice, fmt.Sprintf("a new cluster that loads definitions has no default user %s: add the user to them, or set definitions.keep_default_user = true", c.DefaultUser))
	}
	if err = files.Check(fresh); err == nil {
		return advice, nil
	}
	// An existing cluster may have the users and vhosts that the files lack.
	if _, absent := os.Stat(filepath.Join(c.DataDir, identity.FileName)); absent == nil || len(c.Join) > 0 {
		advice = append(advice, "a new cluster would not start with these definitions, because they refer to users or vhosts that they do not define")
		err = c.checkAtLevel(files, FeatureLevel)
	}
	if err != nil {
		return nil, fmt.Errorf("load_definitions: %w", err)
	}
	return advice, nil
}

// checkAtLevel checks files against a cluster that has all users and vhosts that they refer to.
func (c *Config) checkAtLevel(files preload.Files, level int) error {
	names := files.Names()
	return files.Check(preload.Assumed{Level: level, Users: names.Users, VHosts: append(names.VHosts, "/"), Passwords: c.Passwords})
}

// loadDefinitions imports the configured definitions, before the node lets clients in. It waits for
// as long as the cluster is unavailable or its feature level is too low, and fails if the cluster
// refuses the files. Every node may import them at every start: an import that a crash has
// interrupted is completed by the next one.
func (n *Node) loadDefinitions(ctx context.Context) error {
	if n.cfg.LoadDefinitions == "" {
		return nil
	}
	files, err := preload.Read(n.cfg.LoadDefinitions)
	if err != nil {
		return fmt.Errorf("load_definitions: %w", err)
	}
	n.loading.Store(new(notLoaded))
	n.awaitGroups(ctx)
	for refusals := 0; ; {
		level := n.View().Level()
		err := n.importFiles(ctx, files)
		if err == nil {
			n.loading.Store(nil)
			return nil
		}
		var refused *api.Error
		switch {
		case !errors.As(err, &refused) || refused.Exit != api.ExitData:
		case n.needsHigherLevel(files, level):
			n.loading.Store(new(notLoaded + ": they need a higher feature level, for which all nodes must run and be upgraded"))
		default:
			if refusals++; refusals == definitionsRefusalsMax {
				return fmt.Errorf("load_definitions: %w", err)
			}
		}
		n.grumble("loading the definitions", err)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(definitionsRetry):
		}
		if level < FeatureLevel {
			n.awaitLevelAbove(ctx, level)
		}
	}
}

// needsHigherLevel reports whether files, which CheckDefinitions has accepted, are refused at a level.
func (n *Node) needsHigherLevel(files preload.Files, level int) bool {
	return level < FeatureLevel && n.cfg.checkAtLevel(files, level) != nil
}

// awaitLevelAbove waits for the feature level to rise, but only until the next attempt is due.
func (n *Node) awaitLevelAbove(ctx context.Context, level int) {
	ctx, cancel := context.WithTimeout(ctx, 2*tendEvery)
	defer cancel()
	n.grumble("raising the feature level", n.groups.RaiseLevel(ctx))
	poll(ctx, func() bool { return n.View().Level() > level })
}

// awaitGroups waits for the founding entry, which would overwrite an earlier import's user and
// vhost. The first import then waits briefly for leaders, because new queues go to groups that have one.
func (n *Node) awaitGroups(ctx context.Context) {
	poll(ctx, func() bool { return n.View().Initialized() })
	if n.View().QueueCount() > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leadersWait)
	defer cancel()
	poll(ctx, func() bool {
		return !slices.ContainsFunc(n.View().Groups(), func(g meta.Group) bool { _, _, led := n.broker.Leader(g.ID); return !led })
	})
}

// poll returns when done is true or ctx ends.
func poll(ctx context.Context, done func() bool) {
	tick := time.NewTicker(restPoll)
	defer tick.Stop()
	for !done() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// importFiles makes one attempt.
func (n *Node) importFiles(ctx context.Context, files preload.Files) error {
	ctx, cancel := context.WithTimeout(ctx, definitionsWait)
	defer cancel()
	c, err := n.Current(ctx) // the import compares the files with Views that are at least as new
	if err != nil {
		return err
	}
	digest := files.Digest()
	last, recorded := c.View().Setting(definitionsDigest)
	if n.cfg.SkipUnchangedDefinitions && last == digest {
		n.slog.Info("definitions not loaded again: they are unchanged", "path", n.cfg.LoadDefinitions)
		return nil
	}
	for _, f := range files {
		leftOut, err := definitions.Import(ctx, n, f.Content)
		if err != nil {
			return fmt.Errorf("%s: %w", f.Path, err)
		}
		for _, what := range leftOut {
			n.slog.Warn("left out of definitions", "file", f.Path, "what", what)
		}
		n.slog.Info("definitions loaded", "file", f.Path)
	}
	if last == digest || !recorded && !n.cfg.SkipUnchangedDefinitions {
		return nil
	}
	// The digest is written last, so that a node which finds it also finds all of the definitions.
	// Builds of every level store settings.
	return n.groups.Propose(ctx, meta.SettingPut{Name: definitionsDigest, Value: digest})
}

// notLoaded is why a node with definitions is not ready at first.
const notLoaded = "this node has not loaded its definitions yet"

// Importing reports whether the node has yet to load its definitions.
func (n *Node) Importing() bool {
	return n.cfg.LoadDefinitions != "" && !n.serving.Load() && !n.stopping.Load()
}

// awaitsDefinitions refuses a login over HTTP during the import, when a user may exist without its
// topic permissions, or an exchange without its bindings. Without a leader of the metadata no
// import advances, and operators need to see why.
func (n *Node) awaitsDefinitions() error {
	if g := n.groups.Get(groups.Metadata); g != nil && n.Importing() {
		if _, _, led := g.Leader(); led {
			return mq.Errorf(mq.InternalError, notLoaded)
		}
	}
	return nil
}

// warnOfGuest warns of a default user that an earlier configuration, or another founder's, has
// left behind.
func (n *Node) warnOfGuest() {
	usual, c := Default(), n.now.Load()
	if c.makesDefaultUser() && c.DefaultUser == usual.DefaultUser && c.DefaultPass == usual.DefaultPass || slices.Contains(c.LoopbackUsers, usual.DefaultUser) {
		return
	}
	if u := n.View().User(usual.DefaultUser); u != nil && u.CheckPassword(usual.DefaultPass) {
		n.slog.Warn("guest can log in from everywhere with the password guest: unless that is intended, run 'warren ctl delete_user guest'")
	}
}

// Capture holds on to what is in all durable queues, for a backup.
func (n *Node) Capture(ctx context.Context) (api.Captured, error) {
	r, err := n.broker.Capture(ctx)
	if err != nil {
		return nil, err
	}
	return r, nil
}

// RestoreMessages puts messages out of a backup into a queue.
func (n *Node) RestoreMessages(ctx context.Context, to *meta.Queue, from uint64, all []mq.Stored) (int, error) {
	return n.broker.Restore(ctx, to, from, all)
}
