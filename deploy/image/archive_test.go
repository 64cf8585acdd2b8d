package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

func TestArchiveIsReproducible(t *testing.T) {
	path, versions := filepath.Join(t.TempDir(), "image.tar"), map[string]bool{}
	for range 50 {
		if err := writeArchive(path, empty.Image, []string{"latest", "1.2.3", "debian"}); err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		versions[string(b)] = true
	}
	tag, _ := name.NewTag("warren:1.2.3")
	if _, err := tarball.ImageFromPath(path, &tag); err != nil || len(versions) != 1 {
		t.Errorf("%d different archives, error %v", len(versions), err)
	}
}
