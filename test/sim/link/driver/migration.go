package driver

import (
	"fmt"
	"net/http"
	"strings"

	"warren/management/api"
	"warren/test/sim/cluster"
	"warren/test/sim/link/ops"
)

// runMigrateCommand runs the `warren migrate` command that corresponds to a step.
func (p *program) runMigrateCommand(s ops.Step) error {
	post := func(command string, body any) error {
		return p.request(p.To, s.Node, http.MethodPost, api.MigrationPath+"/"+command, body, nil)
	}
	switch s.Op {
	case ops.SetLink:
		if existing, err := p.migrationStatuses(s.Node); err != nil || existing != nil {
			return err
		}
		from, source := p.Clusters[p.From], api.MigrationSource{User: user, Password: password}
		for _, node := range p.nodes[p.From] {
			source.AMQP = append(source.AMQP, "amqp://"+cluster.AMQPAddress(node))
		}
		for i := range from.Size() { // the command requires that each URL responds
			source.URLs = append(source.URLs, "http://"+cluster.HTTPAddress(from.Node(i)))
		}
		return post("start", source)
	case ops.DeleteLink:
		return post("finish", nil)
	case ops.Switch, ops.Back:
		return post(string(s.Op), api.MigrationSelection{})
	}
	return fmt.Errorf("a migration has no step %q", s.Op)
}

// migrationStatuses returns nil if there is no migration. The state of a link includes its side.
func (p *program) migrationStatuses(node int) ([]status, error) {
	var migration api.MigrationStatus
	if err := p.request(p.To, node, http.MethodGet, api.MigrationPath, nil, &migration); err != nil {
		if strings.Contains(err.Error(), "no migration is running") {
			err = nil
		}
		return nil, err
	}
	all := []status{}
	for _, q := range migration.Queues {
		all = append(all, status{State: q.State, Side: q.Side, Reason: q.Reason, Error: strings.Join(migration.Problems, "; ")})
	}
	return all, nil
}

// repairMigration returns nil once the migration link moves messages towards side To. Otherwise the link
// would compete with the consumers of the final drain.
func (p *program) repairMigration() error {
	all, err := p.migrationStatuses(0)
	switch {
	case err != nil || len(all) == 1 && all[0].running() && all[0].Side == api.SideWarren:
		return err
	case all == nil:
		err = p.perform(ops.Step{Op: ops.SetLink}, false)
	case len(all) == 1 && all[0].Side != api.SideWarren:
		err = p.perform(ops.Step{Op: ops.Switch}, false)
	case p.lastFinishInterrupted():
		err = p.perform(ops.Step{Op: ops.DeleteLink}, false)
	}
	return fmt.Errorf("the migration does not run: its links are %+v (error: %v)", all, err)
}

// lastFinishInterrupted reports whether the last warren migrate finish may have been interrupted. The operator then repeats it.
func (p *program) lastFinishInterrupted() (failed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.history.Requests {
		if r.Op == ops.DeleteLink {
			failed = r.Error != "" && !strings.Contains(r.Error, "the migration goes on")
		}
	}
	return failed
}
