package backup

import "slices"

// levelOrigins is the feature level from which a backup has stamps and origins.
const levelOrigins = 24

// HasOnlyPositions reports whether the backup is too old to identify its messages by more than their positions.
func (s *Source) HasOnlyPositions() bool { return s.Level < levelOrigins }

// A notice is the text of a recordAborted that aborts nothing. Releases up to 994c2204 write it into backups and pieces,
// before the first message that their predecessors would misread.
const (
	amqp10Notice     = "it has AMQP 1.0 messages, which this version cannot read: use a newer version of Warren"
	deadLetterNotice = "it has waiting dead letters, which this version cannot read: use a newer version of Warren"
	originNotice     = "it has messages in transit, which this version cannot read: use a newer version of Warren"
)

func isNotice(kind byte, payload []byte) bool {
	return kind == recordAborted && slices.Contains([]string{amqp10Notice, deadLetterNotice, originNotice}, string(payload))
}

// notices are those that have been read.
type notices []string

// add adds a notice, and reports whether it is new.
func (n *notices) add(text string) bool {
	if slices.Contains(*n, text) {
		return false
	}
	*n = append(*n, text)
	return true
}
