package standby

import (
	"fmt"
	"strconv"
	"strings"

	"warren/fsm/meta"
	"warren/mq"
)

// These limit what this cluster stores and shows of the other one.
const (
	textRunesMax = 800
	nameRunesMax = 260 // enough for a host and a port
	membersMax   = 64
)

// plainText makes text from the other cluster one printable line of limited length.
func plainText(text string) string {
	return strings.Map(func(r rune) rune {
		if strconv.IsPrint(r) {
			return r
		}
		return ' '
	}, fmt.Sprintf("%.*s", textRunesMax, text))
}

func plainName(name string) string { return plainText(fmt.Sprintf("%.*s", nameRunesMax, name)) }

func (r *reply) makePlain() {
	r.Error = plainText(r.Error)
	site := &r.Site
	site.Cluster, site.Role = plainName(site.Cluster), meta.SiteRole(plainName(string(site.Role)))
	site.Members = site.Members[:min(len(site.Members), membersMax)]
	for i := range site.Members {
		m := &site.Members[i]
		m.ID, m.Name = mq.NodeID(plainName(string(m.ID))), plainName(m.Name)
		m.Address, m.Refusal = plainName(m.Address), plainText(m.Refusal)
	}
}

func (q *request) makePlain() {
	q.Cluster, q.Describe = plainName(q.Cluster), plainText(q.Describe)
	r := q.Report
	if r == nil {
		return
	}
	r.Problem = plainText(r.Problem)
	r.URLs = r.URLs[:min(len(r.URLs), membersMax)]
	for i, url := range r.URLs {
		r.URLs[i] = plainName(withoutCredentials(url))
	}
}
