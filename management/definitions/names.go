package definitions

import (
	"slices"

	"warren/internal/textfile"
)

// Names are the users that a file defines, and the users and vhosts that it refers to.
type Names struct{ Defined, Users, VHosts []string }

// NamesOf collects the distinct names in a file. It skips the parts that Read would reject.
func NamesOf(file []byte) (n Names) {
	root, _ := readJSON(textfile.Text(file))
	sections, _ := root.v.(map[string]jsonValue)
	for section, content := range sections {
		list, _ := content.v.([]jsonValue)
		for _, item := range list {
			fields, _ := item.v.(map[string]jsonValue)
			add := func(names *[]string, key string) {
				if name, ok := fields[key].v.(string); ok {
					*names = append(*names, name)
				}
			}
			add(&n.Users, "user")
			add(&n.VHosts, "vhost")
			if section == "users" {
				add(&n.Defined, "name")
			}
		}
	}
	for _, names := range []*[]string{&n.Defined, &n.Users, &n.VHosts} {
		slices.Sort(*names)
		*names = slices.Compact(*names)
	}
	return n
}
