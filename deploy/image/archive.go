package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"slices"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// writeArchive writes an image in the format of "docker save".
func writeArchive(path string, image v1.Image, tags []string) error {
	byTag := map[name.Tag]v1.Image{}
	for _, text := range tags {
		tag, err := name.NewTag("warren:" + text)
		if err != nil {
			return err
		}
		byTag[tag] = image
	}
	var archive bytes.Buffer
	if err := tarball.MultiWrite(byTag, &archive); err != nil {
		return err
	}
	if err := sortTags(archive.Bytes()); err != nil {
		return err
	}
	return os.WriteFile(path, archive.Bytes(), 0o644)
}

// sortTags sorts the tags in the manifest, which is the last file of the archive. Package tarball writes them in
// map order, so two builds would differ. Their order does not change the manifest's size.
func sortTags(archive []byte) error {
	const key = `"RepoTags":`
	at := bytes.LastIndex(archive, []byte(key))
	if at < 0 {
		return errors.New("the image's manifest has no tags")
	}
	list := archive[at+len(key):]
	var tags []string
	if err := json.NewDecoder(bytes.NewReader(list)).Decode(&tags); err != nil {
		return err
	}
	slices.Sort(tags)
	sorted, err := json.Marshal(tags)
	copy(list, sorted)
	return err
}
