package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"warren/cluster"
	"warren/cluster/identity"
	"warren/cluster/raftgroup"
	"warren/fsm/meta"
	"warren/storage/vfs"
)

// IdentityFile is a file that every node writes to its data directory.
const IdentityFile = identity.FileName

// fileName is the file in the data directory that holds the Plan until it is done. The file is then renamed
// to a name with a timestamp.
const fileName = "recovery.json"

// Inspect returns the report of a stopped node.
func Inspect(ctx context.Context, dir string, fatal func(error), log *slog.Logger) (r Report, err error) {
	s, err := cluster.OpenSurvivor(dir, fatal, log)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, s.Close(ctx)) }()
	self := s.Identity()
	path, err := filepath.Abs(dir)
	if err != nil {
		return r, err
	}
	r = Report{Format: Format, Node: self.ID, Dir: path, Cluster: self.ClusterID, Incarnation: self.Incarnation, Names: map[string]string{}}
	if r.Replicas, err = s.ReplicaStates(); err != nil {
		return r, err
	}
	if len(r.Replicas) == 0 || r.Replicas[0].Group != 0 || r.Replicas[0].Unfit != "" {
		return r, nil // another survivor may have the metadata
	}
	m := &replayMachine{State: meta.New()}
	if err := s.Replay(m); err != nil {
		return r, fmt.Errorf("read the metadata: %w", err)
	}
	v := m.View()
	for _, n := range v.Nodes() {
		if !v.IsForgotten(n.ID) { // older builds can still list removed nodes, and Plan.Done relies on their absence from Plan.Lost
			r.Names[string(n.ID)] = n.Name
		}
	}
	for _, g := range v.Groups() {
		group := Group{ID: uint64(g.ID)}
		for _, id := range g.Replicas {
			group.Replicas = append(group.Replicas, string(id))
		}
		for q := range v.QueuesOf(g.ID) {
			group.Contents = append(group.Contents, describeQueue(q))
		}
		group.Queues = len(group.Contents)
		r.Groups = append(r.Groups, group)
	}
	return r, m.err
}

func describeQueue(q *meta.Queue) Queue {
	x := Queue{VHost: q.VHost, Name: q.Name}
	switch {
	case q.Role == meta.RoleCompacted:
		x.Kind = "MQTT state"
	case q.Role != meta.ClientQueue:
		x.Kind = "exchange"
	case q.IsStream():
		x.Kind = "stream"
	}
	return x
}

// replayMachine rebuilds the metadata of a stopped node.
type replayMachine struct {
	*meta.State
	err error
}

func (m *replayMachine) Apply(batch []raftgroup.Entry) []any {
	for _, e := range batch {
		_, _, err := m.State.Apply(e.Index, e.Term, e.Data)
		m.err = errors.Join(m.err, err)
	}
	return make([]any, len(batch))
}

func (m *replayMachine) Restore(r io.Reader) error {
	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return m.State.Restore(b)
}

func (m *replayMachine) Snapshot() (raftgroup.Snapshot, error) { return nil, errors.ErrUnsupported }
func (m *replayMachine) Lead(uint64)                           {}
func (m *replayMachine) Follow()                               {}

// ApplyPlan applies a plan to a stopped node. It saves the plan first. If it is interrupted, the node refuses
// to start, and ApplyPlan must be called again with the plan that LoadPlan returns.
func ApplyPlan(ctx context.Context, dir string, r Report, p *Plan, fatal func(error), log *slog.Logger) (err error) {
	s, err := cluster.OpenSurvivor(dir, fatal, log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close(ctx)) }()
	if !slices.Contains(p.Survivors, s.Identity().ID) {
		return errors.New("the plan is not for this node")
	}
	if err := savePlan(dir, p); err != nil {
		return err
	}
	clusterPlan := cluster.RecoveryPlan{Term: p.Term, Incarnation: p.Incarnation, Lost: p.Lost}
	for _, o := range p.Groups {
		if o.Gone {
			clusterPlan.Recreate = append(clusterPlan.Recreate, o.Group)
		}
		if o.Alone == r.Node {
			clusterPlan.SoleMember = append(clusterPlan.SoleMember, r.Replicas[slices.IndexFunc(r.Replicas, func(s raftgroup.ReplicaState) bool { return s.Group == o.Group })])
		}
	}
	if err := s.Recover(clusterPlan); err != nil {
		return err
	}
	p.Ready = true
	return savePlan(dir, p)
}

func savePlan(dir string, p *Plan) error {
	b, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return err
	}
	path := filepath.Join(dir, fileName)
	if err := vfs.WriteSynced(path+".tmp", append(b, '\n')); err != nil {
		return err
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return err
	}
	return vfs.OS{}.SyncDir(dir)
}

// LoadPlan returns the unfinished plan in dir, or nil if there is none.
func LoadPlan(dir string) (*Plan, error) {
	b, err := os.ReadFile(filepath.Join(dir, fileName))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	p := new(Plan)
	if err := json.Unmarshal(b, p); err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(dir, fileName), err)
	}
	return p, nil
}

// ArchivePlan renames the plan's file to a name with a timestamp, and returns the new path.
func ArchivePlan(dir string, now time.Time) (string, error) {
	path := filepath.Join(dir, "recovered-"+now.UTC().Format("20060102T150405Z")+".json")
	if err := os.Rename(filepath.Join(dir, fileName), path); err != nil {
		return "", err
	}
	return path, vfs.OS{}.SyncDir(dir)
}
