package preload

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"warren/broker/topology"
	"warren/cluster/identity"
	"warren/fsm/meta"
	"warren/internal/wallclock"
	"warren/management/definitions"
	"warren/mq"
	"warren/node/settings"
)

// AssumedCluster describes the cluster that files are checked against.
type AssumedCluster struct {
	Users, VHosts []string
	Passwords     definitions.Passwords
}

// Check imports the files into temporary in-memory metadata, and returns the first error.
func (all Files) Check(a AssumedCluster) error {
	s := &dryRunCluster{state: meta.New(), passwords: a.Passwords}
	s.passwords.Algorithm = meta.HashSHA256 // avoid computing slow hashes that are discarded
	s.Operator.Catalog = catalog{state: s.state}
	setup := []meta.Op{meta.SetLevel(meta.LevelNewest)}
	for _, name := range a.VHosts {
		setup = append(setup, meta.VHostPut{Name: name})
	}
	for _, name := range a.Users {
		setup = append(setup, meta.UserPut{Name: name})
	}
	if _, err := s.AdministerAll(context.Background(), setup); err != nil {
		return err
	}
	for _, f := range all {
		if _, err := definitions.Import(context.Background(), s, f.Content); err != nil {
			return fmt.Errorf("%s: %w", f.Path, err)
		}
	}
	return nil
}

// dryRunCluster is an in-memory definitions.Cluster that applies the same checks as a real one.
type dryRunCluster struct {
	topology.Operator
	state     *meta.State
	index     uint64
	passwords definitions.Passwords
}

// catalog implements the only method that an Operator's checks call.
type catalog struct {
	topology.Catalog
	state *meta.State
}

func (c catalog) View() *meta.View { return c.state.View() }

func (s *dryRunCluster) View() *meta.View       { return s.state.View() }
func (*dryRunCluster) Clock() wallclock.Reading { return nil }

func (*dryRunCluster) IsTimeInDoubt() bool { return false }

func (s *dryRunCluster) Passwords() *definitions.Passwords { return &s.passwords }

func (s *dryRunCluster) AdministerAll(_ context.Context, all []meta.Op) (applied int, err error) {
	const term = 1
	for i, op := range all {
		s.index++
		results, _, err := s.state.Apply(s.index, term, meta.AppendEntry(nil, term, 0, op))
		if err == nil {
			err = results[0].Error()
		}
		if err != nil {
			return i, err
		}
	}
	return len(all), nil
}

// CheckLink accepts every link, because the import at startup skips an invalid one with a warning.
func (*dryRunCluster) CheckLink(meta.Parameter, bool) (string, error) { return "", nil }

// Declare does nothing. The import has already validated the queues and exchanges, and they need not be
// stored, because a later file may refer to missing ones.
func (*dryRunCluster) Declare(context.Context, string, string, mq.Op) error { return nil }

// CheckConfigured checks the files in LoadDefinitions as far as is possible without a cluster. It returns
// advice for the operator and the first error.
func CheckConfigured(c *settings.Config) (advice []string, err error) {
	if c.LoadDefinitions == "" {
		return nil, nil
	}
	files, err := Read(c.LoadDefinitions)
	if err != nil {
		return nil, fmt.Errorf("load_definitions: %w", err)
	}
	newCluster := AssumedCluster{VHosts: []string{c.DefaultVHost}, Passwords: c.Passwords}
	for _, u := range c.NewVHosts.Users {
		newCluster.Users = append(newCluster.Users, u.Name)
	}
	if c.KeepDefaultUser {
		newCluster.Users = append(newCluster.Users, c.DefaultUser)
	}
	definedUsers := files.Names().Defined
	switch {
	case c.KeepDefaultUser || slices.Contains(definedUsers, c.DefaultUser):
	case len(definedUsers) == 0 && len(newCluster.Users) == 0:
		advice = append(advice, "the definitions have no user, and a new cluster that loads definitions has no default user: add one to them, or set definitions.keep_default_user = true")
	case c.DefaultUser != settings.Default().DefaultUser:
		advice = append(advice, fmt.Sprintf("a new cluster that loads definitions has no default user %s: add the user to them, or set definitions.keep_default_user = true", c.DefaultUser))
	}
	if err = files.Check(newCluster); err == nil {
		return advice, nil
	}
	// An existing cluster may have the users and vhosts that the files lack.
	if _, statErr := os.Stat(filepath.Join(c.DataDir, identity.FileName)); statErr == nil || len(c.Join) > 0 {
		advice = append(advice, "a new cluster would not start with these definitions, because they refer to users or vhosts that they do not define")
		err = checkWithAllNames(c, files)
	}
	if err != nil {
		return nil, fmt.Errorf("load_definitions: %w", err)
	}
	return advice, nil
}

// checkWithAllNames checks files against a cluster that has all users and vhosts that they refer to.
func checkWithAllNames(c *settings.Config, files Files) error {
	names := files.Names()
	return files.Check(AssumedCluster{Users: names.Users, VHosts: append(names.VHosts, "/"), Passwords: c.Passwords})
}
