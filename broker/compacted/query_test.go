package compacted

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
	"warren/mq/mqtt"
)

func indexOf(keys []string) *queue.Index {
	var ops []byte
	for _, key := range keys {
		ops = queue.AppendWrite(queue.AppendEnqueue(ops, []mq.QueueID{1}, 0, 0, 0, mq.NewContent("", "", nil, 0)), &Write{Key: key}, nil)
	}
	s := queue.New()
	if err := s.Apply(1, queue.AppendBatch(queue.AppendEntry(nil, 1, 0), queue.Origin{Node: 1, Incarnation: 1, Seq: 1}, ops), &queue.Effects{}); err != nil {
		panic(err)
	}
	return s.Queue(1).Index()
}

// selectAll reads all pages of a query through their encoding.
func selectAll(x *queue.Index, q Query) (keys []string, pages int) {
	for more := true; more; pages++ {
		var received Query
		var page Page
		_ = fields.Decode(fields.Encode(nil, q.layout), received.layout)
		err := fields.DecodeAll(fields.Encode(nil, received.Select(x).layout), page.layout)
		if err != nil {
			panic(err)
		}
		for _, e := range page.Entries {
			keys = append(keys, e.Key)
		}
		q.From, more = page.Next, page.More
	}
	return keys, pages
}

func TestSelectAgreesWithMatch(t *testing.T) {
	levels := []string{"", "a", "a!", "a0", "ab", "b", "$a", "%"} // some sort before the slash, and some directly after it
	path := func(levels []string) *rapid.Generator[string] {
		return rapid.Map(rapid.SliceOfN(rapid.SampledFrom(levels), 1, 3), func(l []string) string { return strings.Join(l, "/") })
	}
	rapid.Check(t, func(t *rapid.T) {
		topics := rapid.SliceOfNDistinct(path(levels).Filter(func(s string) bool { return s != "" }), 30, 120, rapid.ID).Draw(t, "topics")
		x := indexOf(topics)
		slices.Sort(topics)
		for range 30 {
			q := Query{Filter: path(append([]string{"+", "+", "+"}, levels...)).Draw(t, "filter"), Limit: rapid.IntRange(0, 3).Draw(t, "limit")}
			q.Filter = rapid.SampledFrom([]string{q.Filter, q.Filter + "/#", "#"}).Draw(t, "ending")
			q.Prefix = rapid.SampledFrom([]string{"", "", "a"}).Draw(t, "prefix")
			want := slices.DeleteFunc(slices.Clone(topics), func(topic string) bool {
				return !strings.HasPrefix(topic, q.Prefix) || q.Filter != "" && !mqtt.Match(q.Filter, topic)
			})
			if got, _ := selectAll(x, q); !slices.Equal(got, want) {
				t.Fatalf("%+v selects %q, want %q", q, got, want)
			}
		}
	})
}

func TestSelectSkipsSubtreesAndBoundsItsWork(t *testing.T) {
	var topics []string
	for i := range 30_000 {
		topics = append(topics, fmt.Sprintf("site%d/device/%d/value", i%10, i))
	}
	x := indexOf(topics)
	for filter, want := range map[string]int{"+/device/7/value": 1, "+/other/#": 0, "site3/+": 0, "site9/device/9/value": 1} {
		if keys, pages := selectAll(x, Query{Filter: filter}); len(keys) != want || pages != 1 {
			t.Errorf("%s: %d keys in %d pages, want %d in one", filter, len(keys), pages, want)
		}
	}
	if keys, pages := selectAll(x, Query{Filter: "+/+/+/other"}); len(keys) != 0 || pages < len(topics)*examineOverhead/examinedBytesMax {
		t.Errorf("a filter that can skip nothing has %d keys in %d pages", len(keys), pages)
	}
}
