package backup

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"testing"
)

// The golden files of these versions were written by the release that introduced them. Never regenerate the files.
func TestGoldenFilesOfPartialAndMQTTBackups(t *testing.T) {
	for v := versionPartial; v <= version; v++ {
		t.Run(fmt.Sprint("version ", v), func(t *testing.T) {
			file, err := os.ReadFile(fmt.Sprintf("testdata/version%d.backup", v))
			if err != nil {
				t.Fatal(err)
			}
			got, err := Check(bytes.NewReader(file))
			if err != nil {
				t.Fatal(err)
			}
			want := goldenContents(v)
			if got.Header != want.Header || !slices.Equal(got.Queues, want.Queues) || !slices.Equal(got.Omitted, want.Omitted) {
				t.Errorf("contents = %+v, want %+v", got, want)
			}
		})
	}
}

// goldenContents returns the header and the queues in the golden file of a version.
func goldenContents(v int) *Contents {
	c := &Contents{Header: Header{CreatedMs: 1000}}
	c.Streams = slices.Contains([]int{4, 6, 8}, v)
	c.Partial = slices.Contains([]int{3, 4, 7, 8}, v)
	c.MQTT = v >= 5
	if c.Partial {
		c.Omitted = []Queue{{ID: 9, VHost: "shop", Name: "unavailable"}}
	}
	if c.Streams {
		c.Queues = append(c.Queues, Queue{ID: 1, VHost: "/", Name: "s", Kind: KindStream, Messages: 1})
	}
	c.Queues = append(c.Queues, Queue{ID: 2, VHost: "/", Name: "q", Messages: 1})
	if c.MQTT {
		c.Queues = append(c.Queues, Queue{ID: 3, VHost: "/", Name: "mqtt-retained", Kind: KindMQTT, Messages: 1})
	}
	return c
}
