package standby

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"warren/fsm/meta"
)

// unpairedPrefix and a cluster's ID name the setting that lists the pairings with it that an operator has ended here.
const unpairedPrefix = "site/unpaired/"

func hasUnpaired(v *meta.View, cluster string, pairing uint64) bool {
	ended, _ := readSetting[[]uint64](v, unpairedPrefix+cluster)
	return slices.Contains(ended, pairing)
}

// Unpair ends the pairing with a cluster. It changes no role and deletes no data. An empty ID means the primary
// of a standby, or else the only other cluster.
func (s *Service) Unpair(ctx context.Context, cluster string) error {
	v, err := s.currentView(ctx)
	if err != nil {
		return err
	}
	st := stateOf(v)
	if err := st.checkSettled(); err != nil {
		return err
	}
	pairings := pairingsOf(v, st, s.NowMs())
	known := slices.Sorted(maps.Keys(pairings))
	switch {
	case len(known) == 0:
		return refuse("this cluster is not paired with another")
	case cluster == "" && len(st.URLs) > 0:
		cluster = primaryOf(v, st).id()
	case cluster == "" && len(known) == 1:
		cluster = known[0]
	case !slices.Contains(known, cluster):
		return refuse("name one of the clusters that this one is paired with: %s", strings.Join(known, ", "))
	}
	// This comes first, so that the command can be repeated if it is interrupted.
	if err := s.writeSetting(ctx, v, unpairedPrefix+cluster, pairings[cluster]); err != nil {
		return err
	}
	if err := s.dropPartners(ctx, func(p partner) bool { return p.id() == cluster }); err != nil {
		return err
	}
	for _, p := range partnersOf(v, st) {
		if p.id() != cluster {
			continue
		}
		if _, _, err := s.reach(ctx, p, request{Op: opUnpair}, answerTimeout); err != nil {
			s.Log.Warn("the other cluster has not learned that the pairing has ended; if it still exists, run \"standby unpair\" there too", "err", err)
		}
	}
	return nil
}

// pairingsOf returns the pairings by the other cluster's ID. Two clusters that have changed roles can have several.
func pairingsOf(v *meta.View, st state, nowMs int64) map[string][]uint64 {
	all := map[string][]uint64{}
	for _, p := range partnersOf(v, st) {
		all[p.id()] = append(all[p.id()], p.Pairing)
	}
	for _, r := range slices.Concat(recordsOf(v, st, standbyPrefix), servingRecordsOf(v, st, nowMs)) {
		all[r.Cluster] = append(all[r.Cluster], r.Pairing)
	}
	return all
}

// checkSettled refuses while a change of roles needs the state's revision.
func (st state) checkSettled() error {
	if !st.hasEndedHandover() {
		return refuse("a promotion or a handover is under way: try again when it has ended")
	}
	return nil
}

// dropPartners ends all calls to some partners. A standby keeps its role and its data.
func (s *Service) dropPartners(ctx context.Context, selects func(partner) bool) error {
	_, err := s.update(ctx, func(v *meta.View, st *state) error {
		if !slices.ContainsFunc(partnersOf(v, *st), selects) {
			return errUnchanged
		}
		st.forgetFormerPrimaries(selects)
		if st.Spared != nil && selects(*st.Spared) {
			st.Spared = nil
		}
		if len(st.URLs) > 0 && selects(primaryOf(v, *st)) {
			st.URLs = nil
		}
		return st.checkSettled()
	})
	if errors.Is(err, errUnchanged) {
		return nil
	}
	return err
}

// serveUnpair forgets a cluster that has ended the pairing.
func (s *Service) serveUnpair(ctx context.Context, q *request, v *meta.View) error {
	return errors.Join(
		s.dropPartners(ctx, func(p partner) bool { return p.Cluster != "" && p.Cluster == q.Cluster }),
		s.deleteSetting(ctx, v, standbyPrefix+q.Cluster),
		s.deleteSetting(ctx, v, servingPrefix+q.Cluster),
	)
}
