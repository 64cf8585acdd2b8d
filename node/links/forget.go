package links

import (
	"context"
	"slices"
	"strings"

	"warren/broker/standby"
	"warren/fsm/meta"
)

// ForgetDeletedInTest drops the records of deleted links without their cleanup, if the cluster was promoted for
// a test. Their queues on other brokers belong to the primary's links, and hold its messages. It must be called
// before the test ends. No link runs until then, so no task uses these records.
func (m *Manager) ForgetDeletedInTest(ctx context.Context) error {
	c, err := m.cfg.Metadata.Current(ctx)
	if err != nil {
		return err
	}
	set := m.linkSets.forView(c.View())
	if !standby.IsTest(set.view) || set.view.IsPassive() {
		return nil
	}
	var drops []meta.Op
	for record := range set.view.Links() {
		isReplacedShovel := record.ID.Kind == "shovel" && strings.HasPrefix(record.State, meta.DeletedShovel)
		if set.links[record.ID] == nil || isReplacedShovel {
			drops = append(drops, meta.LinkDrop{ID: record.ID, Epoch: record.Epoch})
		}
	}
	for ops := range slices.Chunk(drops, opsMax) {
		if err := m.commit(ctx, ops...); err != nil {
			return err
		}
	}
	return nil
}
