package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"warren/node/membership"
	"warren/node/settings"
)

// dataDirLink is the link in the service's directory that leads to a data directory elsewhere.
const dataDirLink = "data_dir"

// serviceDataDir returns the value of --data-dir if the systemd unit has marked it as a default, or else "". The
// mark is a variable, so that the unit also starts older versions, and an operator's own --data-dir is binding.
func serviceDataDir(flags *pflag.FlagSet, getenv func(string) string) string {
	dir := getenv("WARREN_SERVICE_DATA_DIR")
	if !flags.Changed("data-dir") || flags.Lookup("data-dir").Value.String() != dir {
		return ""
	}
	return dir
}

// chooseDataDir settles a conflict between --data-dir and the configuration.
func (r *configReader) chooseDataDir() error {
	key, serviceDir := r.values["data_dir"], serviceDataDir(r.flags, r.getenv)
	if serviceDir == "" {
		if key != "" && r.flags.Changed("data-dir") && !isSameDir(key, r.cfg.DataDir) {
			r.cfg.Advice = append(r.cfg.Advice, fmt.Sprintf("data_dir = %s is not used, because --data-dir %s overrides it", key, r.cfg.DataDir))
		}
		return nil
	}
	wanted := filepath.Clean(cmp.Or(r.getenv("WARREN_DATA_DIR"), key, serviceDir))
	if !filepath.IsAbs(wanted) { // the service's working directory is that of its logs
		wanted = filepath.Join(serviceDir, wanted)
	}
	switch {
	case isSameDir(wanted, serviceDir):
	case holdsNode(serviceDir) && holdsNode(wanted): // older versions ignored the setting, so it may name an outdated copy
		r.cfg.Advice = append(r.cfg.Advice, fmt.Sprintf("the data directory %s is not used, because %s also holds a node's data. "+
			"If the right data is in %[1]s, stop the node, and move the contents of %[2]s to a third place", wanted, serviceDir))
	case holdsNode(serviceDir):
		r.cfg.Advice = append(r.cfg.Advice, fmt.Sprintf("the data directory %s is not used, because %s holds a node's data. "+
			"To use it, stop the node, and move that data there", wanted, serviceDir))
	case isTemporary(wanted) && !isTemporary(serviceDir):
		return fmt.Errorf("data_dir: systemd deletes the service's files in %s whenever it stops: choose a directory outside /tmp and /var/tmp", wanted)
	default:
		r.cfg.DataDir = wanted
	}
	return nil
}

// holdsNode reports whether dir may have a node's data, also if that is damaged or unreadable.
func holdsNode(dir string) bool {
	for _, name := range []string{"node.json", "groups"} {
		_, err := os.Lstat(filepath.Join(dir, name))
		if !errors.Is(err, fs.ErrNotExist) {
			return true
		}
	}
	return membership.HasCluster(dir)
}

func isTemporary(dir string) bool {
	return strings.HasPrefix(dir+"/", "/tmp/") || strings.HasPrefix(dir+"/", "/var/tmp/")
}

func isSameDir(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	if errA != nil || errB != nil {
		return filepath.Clean(a) == filepath.Clean(b)
	}
	return os.SameFile(infoA, infoB)
}

// LinkDataDir lets commands find the service's node wherever its data is. They search the service's directory and
// the directories in it.
func LinkDataDir(cfg *settings.Config, flags *pflag.FlagSet, getenv func(string) string) error {
	serviceDir := serviceDataDir(flags, getenv)
	if serviceDir == "" {
		return nil
	}
	link := filepath.Join(serviceDir, dataDirLink)
	_, err := os.Readlink(link)
	if err == nil && cfg.DataDir != link {
		if err := os.Remove(link); err != nil {
			return err
		}
	}
	if cfg.DataDir == serviceDir || filepath.Dir(cfg.DataDir) == serviceDir {
		return nil
	}
	return os.Symlink(cfg.DataDir, link)
}
