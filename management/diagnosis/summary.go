package diagnosis

import "fmt"

// NewPhrase fills a template.
func NewPhrase(template string, v Values) Phrase { return newPhrase(template, v) }

// Summary is a finding in the form that is kept for later readers, whose permissions are not known yet.
type Summary struct {
	// Phrase has only the values that its template uses. It lists no affected queues.
	Phrase
	// Private is set if the Phrase names a client, a key of messages, or a second queue or exchange.
	Private bool
	// Client describes the connection that has caused the finding, or is empty.
	Client string
}

// Summary returns the finding without its advice.
func (f *Finding) Summary() Summary {
	used := Values{}
	for _, slot := range slotPattern.FindAllStringSubmatch(f.Template, -1) {
		used[slot[1]] = f.Values[slot[1]]
	}
	s := Summary{Phrase: newPhrase(f.Template, used), Private: used["key"] != nil || used["connection"] != nil || used["destination"] != nil}
	if f.Values["connection"] != nil {
		s.Client = fmt.Sprintf("%v (%v)", f.Values["connection"], f.Values["client"])
	}
	return s
}
