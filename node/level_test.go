package node

import (
	"errors"
	"strconv"
	"testing"

	"warren/cluster/member"
	"warren/fsm/meta"
	"warren/management/api"
)

func TestNewNodeChecksTheLevelsOfItsPeers(t *testing.T) {
	type peer struct {
		build, applied int // applied is 0 if the peer does not respond
		state          api.ServiceState
	}
	const last, held = meta.LevelOldest, meta.LevelOldest - 5
	current, replaying := peer{last, last, api.ServiceFull}, peer{last, held, api.ServiceNone}

	for name, c := range map[string]struct {
		peers []peer
		want  string
	}{
		"none":                      {nil, "accept"},
		"this build":                {[]peer{{build: meta.LevelNewest}}, "accept"},
		"the last release":          {[]peer{current}, "accept"},
		"one member is restarting":  {[]peer{replaying, {build: last}, current}, "accept"},
		"all are restarting":        {[]peer{replaying}, "wait"},
		"a cluster's first second":  {[]peer{{last, 1, api.ServiceFull}}, "wait"},
		"no response":               {[]peer{{build: last}}, "wait"},
		"a held level":              {[]peer{replaying, {last, held, api.ServiceFull}}, "refuse"},
		"an older release":          {[]peer{{build: last - 1}}, "refuse"},
		"a release that names none": {[]peer{{}}, "refuse"},
	} {
		running := []member.Member{{ID: "self", Level: meta.LevelNewest}}
		for i, p := range c.peers {
			running = append(running, member.Member{ID: strconv.Itoa(i), ClusterID: "c", Level: p.build})
		}

		err := checkLevelsOf(running, func(id string) (api.NodeInfo, error) {
			i, _ := strconv.Atoi(id)
			if c.peers[i].applied == 0 {
				return api.NodeInfo{}, errors.New("timeout")
			}
			return api.NodeInfo{Level: c.peers[i].applied, Service: api.Service{State: c.peers[i].state}}, nil
		})

		got := "accept"
		if _, refused := errors.AsType[*member.Refusal](err); refused {
			got = "refuse"
		} else if err != nil {
			got = "wait"
		}
		if got != c.want {
			t.Errorf("%s: got %s (%v), want %s", name, got, err, c.want)
		}
	}
}
