package disk

import (
	"slices"
	"testing"

	"warren/broker/shard"
	"warren/mq"
)

type sizes = map[mq.QueueID]int64

func TestJudgeSelectsQueues(t *testing.T) {
	const gainMax, limited = 50, 9
	for name, c := range map[string]struct {
		steps []sizes
		want  []mq.QueueID
	}{
		"the largest":                    {[]sizes{{1: 900, 2: 40, 3: 1}}, []mq.QueueID{1}},
		"two of similar size":            {[]sizes{{1: 500, 2: 400, 3: 1}}, []mq.QueueID{1, 2}},
		"not a large one that is steady": {[]sizes{{1: 700, 2: 200}, {1: 700, 2: 210}}, []mq.QueueID{1}},
		"a second one that starts empty": {[]sizes{{1: 900}, {1: 900, 2: 51, 3: 1}}, []mq.QueueID{1, 2}},
		"enough of many that grow":       {[]sizes{{1: 900}, {1: 900, 2: 30, 3: 29, 4: 28, 5: 1}}, []mq.QueueID{1, 2, 3}},
		"not one at its length limit":    {[]sizes{{limited: 900, 2: 1}, {limited: 901, 2: 1}}, nil},
		"one that grows to its limit":    {[]sizes{{limited: 900}, {limited: 951}}, []mq.QueueID{limited}},
		"growth since a purge":           {[]sizes{{1: 700, 2: 200}, {1: 700, 2: 1}, {1: 700, 2: 60}}, []mq.QueueID{1, 2}},
		"still after a small drain":      {[]sizes{{1: 900}, {1: 900, 2: 52}, {1: 900, 2: 49}}, []mq.QueueID{1, 2}},
		"no longer after a large drain":  {[]sizes{{1: 900}, {1: 900, 2: 52}, {1: 900, 2: 40}}, []mq.QueueID{1}},
		"no longer when it is empty":     {[]sizes{{1: 500, 2: 400}, {1: 500}}, []mq.QueueID{1}},
		"not what a purge leaves":        {[]sizes{{1: 900, 2: 9, 3: 8}, {2: 9, 3: 8}}, nil},
	} {
		var j judge
		a := &Account{HasLimit: func(id mq.QueueID) bool { return id == limited }}
		for _, step := range c.steps {
			a.Queues = nil
			for id, bytes := range step {
				a.Queues = append(a.Queues, shard.QueueSize{Queue: id, Group: 1, Bytes: bytes})
			}
			j = j.next(a, judgeRules{gainMax: gainMax, releases: true})
		}

		var got []mq.QueueID
		for _, q := range j.blocked(a) {
			got = append(got, q.ID)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: blocked %v, want %v", name, got, c.want)
		}
	}
}

func TestASmallDiskDoesNotLimitATransientQueue(t *testing.T) {
	for watermark, want := range map[int64]int{8000: 0, 1000: 1} {
		a := &Account{Watermark: watermark, HasLimit: func(mq.QueueID) bool { return false }}
		a.Queues = []shard.QueueSize{{Queue: 1, Group: mq.LocalGroup(1), Bytes: 950}}
		if got := judge(nil).next(a, judgeRules{gainMax: 50}).blocked(a); len(got) != want {
			t.Errorf("with a watermark of %d: blocked %v", watermark, got)
		}
	}
}
