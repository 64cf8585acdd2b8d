package ctl

import (
	"context"
	"os"

	"warren/management/api"
	"warren/node/plugins"
)

// readFile returns the node's enabled_plugins file, which may be on another machine, or os.ErrNotExist.
func (t *pluginTool) readFile(ctx context.Context) ([]byte, error) {
	if t.fileErr != nil && t.node != nil { // the node has told what it read
		if len(t.list.Names) == 0 {
			return nil, os.ErrNotExist
		}
		return []byte(plugins.Format(t.list.Names)), nil
	}
	if !t.isElsewhere {
		return plugins.ReadFile(t.list.File)
	}
	text, err := t.node.Get(ctx, api.PluginsFilePath)
	if err == nil && len(text) == 0 {
		return nil, os.ErrNotExist
	}
	return text, err
}

func (t *pluginTool) writeFile(ctx context.Context, text []byte) error {
	if t.isElsewhere {
		_, err := t.node.Upload(ctx, api.PluginsFilePath, text)
		return err
	}
	if err := os.WriteFile(t.list.File, text, 0o644); err != nil {
		return err
	}
	_ = os.Chmod(t.list.File, 0o644) // overrides the umask, because the node may run as another user; fails unless this user owns the file
	return nil
}

func (t *pluginTool) removeFile(ctx context.Context) error {
	if t.isElsewhere {
		return t.writeFile(ctx, nil)
	}
	return os.Remove(t.list.File)
}
