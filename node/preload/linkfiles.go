package preload

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	linkcatalog "warren/bridge/catalog"
	"warren/bridge/dial"
	"warren/fsm/meta"
	"warren/internal/textfile"
	"warren/management/definitions"
)

// NamesFile reports whether the start-up definitions of any node have named a file in a link's URI.
func NamesFile(v *meta.View, f dial.File) bool {
	_, named := v.Setting(linkFileSetting(f))
	return named
}

// linkFileSetting returns the name of the setting that records a file. The record is in the metadata because a
// link can run on a node that has no definitions. Like the link, it outlasts its entry in the definitions.
// Every feature level stores settings, and no request, import or backup can set one of this name.
func linkFileSetting(f dial.File) string {
	return fmt.Sprintf("%s%x", meta.LinkFilePrefix, sha256.Sum256(fmt.Appendf(nil, "%t %s", f.IsCA, f.Path)))
}

// recordLinkFiles lets links use the TLS files that the definitions name.
func (l *Loader) recordLinkFiles(ctx context.Context, c meta.Current, files Files) error {
	var ops []meta.Op
	seen := map[dial.File]bool{}
	for _, f := range files {
		for _, named := range f.linkFiles() {
			if !seen[named] && !NamesFile(c.View(), named) {
				seen[named], ops = true, append(ops, meta.SettingPut{Name: linkFileSetting(named), Value: "true"})
			}
		}
	}
	const opsMax = 1000 // keeps a log entry small
	for batch := range slices.Chunk(ops, opsMax) {
		if err := l.Replicas.Propose(ctx, batch...); err != nil {
			return err
		}
	}
	return nil
}

// linkFiles returns the TLS files of the valid links in f. It ignores errors, because the import reports them.
func (f File) linkFiles() (all []dial.File) {
	var parsed struct {
		Parameters []struct {
			Component, VHost string
			Value            json.RawMessage
		}
	}
	_ = json.Unmarshal([]byte(textfile.Text(f.Content)), &parsed)
	for _, p := range parsed.Parameters {
		if !definitions.IsLink(p.Component) {
			continue
		}
		needs, _ := linkcatalog.Check(p.Component, p.VHost, p.Value)
		for _, u := range needs.URIs {
			all = append(all, dial.FilesOf(u.URI.Options().TLS)...)
		}
	}
	return all
}
