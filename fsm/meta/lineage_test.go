package meta

import "testing"

// Both clusters are in term 1 here.
func TestPromotedStandbyBeginsItsOwnBranch(t *testing.T) {
	primary, standby := newSite(t, "east"), newSite(t, "west")
	applySiteOps(t, primary, NameBranch{Name: 7})
	fork := primary.View().Lineage().Position()
	copyDefinitions(t, standby, DefinitionChanges(standby.View(), primary.View()), primary.View())
	for _, role := range []SiteRole{SitePromoting, SitePrimary} {
		applySiteOps(t, standby, SiteChange{Revision: standby.site().Revision, Role: role})
	}
	applySiteOps(t, primary, durableQueue("east"))
	applySiteOps(t, standby, durableQueue("west"))
	promoted := standby.View().Lineage()
	if !promoted.Contains(fork) || promoted.Contains(primary.View().Lineage().Position()) {
		t.Errorf("the lineages are %v and %v", primary.View().Lineage(), promoted)
	}
}
