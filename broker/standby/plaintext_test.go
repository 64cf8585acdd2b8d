package standby

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestTextOfTheOtherClusterIsPlainAndBounded(t *testing.T) {
	text := strings.Repeat("\x1b[2J\n\u202e", 10_000)
	q := request{Cluster: text, Report: &report{Problem: text, URLs: slices.Repeat([]string{"https://u:s3cret@west"}, 10_000)}}
	r := reply{Error: text, Site: peerSite{Cluster: text, Members: []Member{{Name: text, Address: text, Refusal: text}}}}
	q.makePlain()
	r.makePlain()
	got := fmt.Sprint(q.Cluster, *q.Report, r)
	if len(got) > 8<<10 || strings.ContainsAny(got, "\x1b\n\u202e") || strings.Contains(got, "s3cret") {
		t.Errorf("%d bytes: %.200q", len(got), got)
	}
}
