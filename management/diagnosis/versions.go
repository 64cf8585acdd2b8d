package diagnosis

import (
	"maps"
	"slices"
	"strings"
	"time"

	"warren/management/api"
)

// forgottenHoldAfter is how long an upgraded node may run before a hold counts as forgotten.
const forgottenHoldAfter = 7 * 24 * time.Hour

// versionFindings reports an upgrade that is unfinished.
func (s *State) versionFindings() []Finding {
	return append(s.mixedVersionFindings(), s.holdFindings()...)
}

func (s *State) mixedVersionFindings() []Finding {
	namesByBuild := map[string][]string{}
	for _, m := range s.Members {
		if m.Alive {
			namesByBuild[m.Build()] = append(namesByBuild[m.Build()], m.Name)
		}
	}
	if len(namesByBuild) < 2 {
		return nil
	}
	var builds []string
	for _, build := range slices.Sorted(maps.Keys(namesByBuild)) {
		builds = append(builds, listNames(namesByBuild[build])+" ("+build+")")
	}
	v := Values{"versions": strings.Join(builds, "; ")}
	return []Finding{clusterFinding(MixedVersions, Notice, textMixedVersions, v).withAdvice(adviceMixedVersions, "")}
}

func (s *State) holdFindings() []Finding {
	if !s.LevelHeld || len(s.Members) == 0 {
		return nil
	}
	supported := slices.MinFunc(s.Members, func(a, b api.Member) int { return a.Level - b.Level }).Level
	if supported <= s.FeatureLevel {
		return nil
	}
	level := Notice
	for i := range s.Nodes {
		if s.Nodes[i].UptimeMs > forgottenHoldAfter.Milliseconds() {
			level = Warning
		}
	}
	v := Values{"level": s.FeatureLevel, "supported": supported}
	return []Finding{clusterFinding(LevelHeld, level, textLevelHeld, v).withAdvice(adviceLevelHeld, ctlCommand("release_feature_level"))}
}
