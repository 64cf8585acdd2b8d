//go:build browser

package page

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/chromedp"
)

// rolesNeedingName lists the roles that a screen reader announces by name.
var rolesNeedingName = map[string]bool{
	"button": true, "link": true, "textbox": true, "searchbox": true, "combobox": true, "checkbox": true, "radio": true, "img": true, "image": true,
	"main": true, "navigation": true, "columnheader": true, "rowheader": true, "heading": true, "region": true, "group": false,
}

// checkAccessibility checks a view's accessibility tree: it must have its landmarks, one top-level heading,
// and a name for every control and link.
func (b *browser) checkAccessibility(address string) {
	b.t.Helper()
	tree, err := chromedp.Call(b.tab, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
	if err != nil {
		b.t.Fatal(err)
	}
	if address != "#/" { // the initial view does not move the focus
		b.waitUntil("document.activeElement?.id === 'main'")
	}
	roleCounts := map[string]int{}
	for _, n := range tree.Nodes {
		if n.Ignored || n.Role == nil {
			continue
		}
		role, name := axString(n.Role), axString(n.Name)
		if role == "heading" {
			for _, p := range n.Properties {
				if p.Name == accessibility.PropertyNameLevel {
					role += axString(p.Value)
				}
			}
		}
		roleCounts[role]++
		if rolesNeedingName[strings.TrimRight(role, "123456")] && strings.TrimSpace(name) == "" {
			b.t.Errorf("%s: an element with role %s has no accessible name", address, role)
		}
	}
	for _, role := range []string{"banner", "main", "heading1"} {
		if roleCounts[role] != 1 {
			b.t.Errorf("%s: found %d elements with role %s, want 1", address, roleCounts[role], role)
		}
	}
}

func axString(v *accessibility.Value) string {
	if v == nil {
		return ""
	}
	raw := string(v.Value)
	if s, err := strconv.Unquote(raw); err == nil {
		return s
	}
	return fmt.Sprint(raw)
}
