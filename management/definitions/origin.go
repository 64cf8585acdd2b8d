package definitions

import (
	"cmp"
	"encoding/json"
	"errors"
	"strings"
)

// exportedVHostKey names the vhost in the export of one vhost.
const exportedVHostKey = "original_vhost_name"

// ExportedVHost returns the vhost whose export a file is, or "" for any other file.
func ExportedVHost(text string) (vhost string) {
	sections, _ := readSections(text, []string{exportedVHostKey}) // the import reports a malformed file
	_ = json.Unmarshal([]byte(sections[exportedVHostKey].text), &vhost)
	return vhost
}

// checkIsDefinitions refuses a JSON object that has members, but none that a definitions file has.
func checkIsDefinitions(text string) error {
	lists := []string{"users", "vhosts", "permissions", "topic_permissions", "parameters", "global_parameters", "policies", "queues", "exchanges", "bindings"}
	sections, err := readSections(text, append(lists, "rabbit_version", "rabbitmq_version"))
	if err != nil || len(sections) > 0 || strings.Trim(text, "{}"+jsonWhitespace) == "" {
		return err
	}
	return errors.New("this is not a definitions file: it has none of the lists " + strings.Join(lists, ", "))
}

// readOrigin checks the kind of an operator's file, and settles the vhost of the entries that name none. If those go
// into the exported vhost, and that is missing, the import creates it.
func (p *Plan) readOrigin(text string) error {
	if err := checkIsDefinitions(text); err != nil {
		return err
	}

	exported := ExportedVHost(text)
	p.vhost = cmp.Or(p.vhost, exported, "/")
	if p.forceVHost || p.vhost != exported || p.view.VHost(exported) != nil {
		return nil
	}

	sections, _ := readSections(text, []string{"metadata"}) // the syntax is checked
	metadata, _ := readJSON(sections["metadata"].text)      // an old export has none
	p.planVHost(&record{line: 1, errs: &p.errs, fields: map[string]jsonValue{"name": {1, exported}, "metadata": metadata}})
	return nil
}
