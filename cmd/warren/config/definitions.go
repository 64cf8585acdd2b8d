package config

import (
	"errors"
	"fmt"
	"strings"
)

// applyDefinitions reads the keys that choose where definitions come from, and reports whether key
// is one. A source that is not supported is refused: the cluster would begin with the default user
// instead of the users in the definitions.
func (r *configReader) applyDefinitions(key, value string) (known bool, err error) {
	const download = "definitions are not downloaded: fetch the file before the node starts, and name it in definitions.local.path"
	switch key {
	case "definitions.https.url":
		return true, errors.New(download)
	case "definitions.import_backend":
		switch strings.TrimPrefix(value, "rabbit_definitions_import_") {
		case "local_filesystem", "local":
			return true, nil
		case "https", "http":
			return true, errors.New(download)
		}
		return true, fmt.Errorf("%q is not local_filesystem", value)
	}
	return false, nil
}

// checkDefinitionsSource refuses a backend without a file.
func (r *configReader) checkDefinitionsSource() error {
	if r.said["definitions.import_backend"] != "" && r.to.LoadDefinitions == "" {
		return errors.New("definitions.import_backend: name the file or directory in definitions.local.path")
	}
	return nil
}
