package preload

import (
	"context"
	"fmt"
	"strconv"

	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/management/definitions"
	"warren/mq"
)

// Assumed is the cluster that files are checked against.
type Assumed struct {
	Level         int
	Users, VHosts []string
	Passwords     definitions.Passwords
}

// Check imports the files into scratch metadata, and returns the first error.
func (all Files) Check(a Assumed) error {
	s := &scratch{state: meta.New(), passwords: a.Passwords}
	if a.Level >= meta.LevelPasswords {
		s.passwords.Algorithm = meta.HashSHA256 // slow hashes would be computed in vain
	}
	s.Operator.Catalog = catalog{state: s.state}
	first := []meta.Op{meta.SettingPut{Name: meta.LevelSetting, Value: strconv.Itoa(a.Level)}}
	for _, name := range a.VHosts {
		first = append(first, meta.VHostPut{Name: name})
	}
	for _, name := range a.Users {
		first = append(first, meta.UserPut{Name: name})
	}
	if _, err := s.AdministerAll(context.Background(), first); err != nil {
		return err
	}
	for _, f := range all {
		if _, err := definitions.Import(context.Background(), s, f.Content); err != nil {
			return fmt.Errorf("%s: %w", f.Path, err)
		}
	}
	return nil
}

// scratch is a definitions.Cluster in memory, with the checks of a real one.
type scratch struct {
	topology.Operator
	state     *meta.State
	index     uint64
	passwords definitions.Passwords
}

// catalog has the one method that the checks of an Operator call.
type catalog struct {
	topology.Catalog
	state *meta.State
}

func (c catalog) View() *meta.View { return c.state.View() }

func (s *scratch) View() *meta.View                  { return s.state.View() }
func (s *scratch) Passwords() *definitions.Passwords { return &s.passwords }

func (s *scratch) AdministerAll(_ context.Context, all []meta.Op) (made int, err error) {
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

// Declare does nothing: the plan has checked queues and exchanges, and a later file is not
// refused for the lack of one.
func (*scratch) Declare(context.Context, string, string, mq.Op) error { return nil }
