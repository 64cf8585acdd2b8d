package main

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

func TestNoticesHaveEachTextOnce(t *testing.T) {
	text, err := formatNotices([]component{{name: "m@v1", files: fstest.MapFS{
		"LICENSE.md":       {Data: []byte("own terms")},
		"NOTICE":           {Data: []byte("attribution")},
		"copied/COPYING":   {Data: []byte("other terms")},
		"part/LICENSE":     {Data: []byte("own terms")},
		"license.go":       {Data: []byte("unrelated")},
		"testdata/LICENSE": {Data: []byte("unrelated")},
	}}})
	if err != nil {
		t.Fatal(err)
	}
	for part, want := range map[string]int{"m@v1": 1, "own terms": 1, "attribution": 1, "other terms": 1, "unrelated": 0} {
		if got := strings.Count(text, part); got != want {
			t.Errorf("%q appears %d times, want %d", part, got, want)
		}
	}
}

func TestModuleWithoutLicenceStopsTheRelease(t *testing.T) {
	_, err := formatNotices([]component{{name: "m@v1", files: fstest.MapFS{"NOTICE": {}}}})
	if !strings.Contains(fmt.Sprint(err), "m@v1: there is no licence") {
		t.Errorf("got %v", err)
	}
}
