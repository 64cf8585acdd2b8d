package command

import (
	"slices"
	"testing"
)

func TestKeepGoesByTheAgeOfTheData(t *testing.T) {
	for name, c := range map[string]struct {
		files []keptBackup // the last one was just written
		want  []string
	}{
		"current backups":            {[]keptBackup{{"a", 1, false}, {"b", 2, false}, {"c", 3, false}}, []string{"a"}},
		"newer data stays":           {[]keptBackup{{"a", 5, false}, {"b", 6, false}, {"c", 7, false}, {"d", 1, true}}, nil},
		"a stalled standby":          {[]keptBackup{{"a", 1, false}, {"b", 2, false}, {"c", 3, true}, {"d", 3, true}, {"e", 3, true}}, []string{"c"}},
		"the standby has caught up":  {[]keptBackup{{"a", 1, false}, {"b", 3, true}, {"c", 3, true}, {"d", 8, false}}, nil},
		"outdated backups leave too": {[]keptBackup{{"a", 3, true}, {"b", 8, false}, {"c", 9, false}}, []string{"a"}},
	} {
		if got := surplusBackups(c.files, c.files[len(c.files)-1], 2); !slices.Equal(got, c.want) {
			t.Errorf("%s: deleted %v, want %v", name, got, c.want)
		}
	}
}
