package arguments

import (
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/queuearg"
)

// argumentLevels has the feature level of each argument that an older leader would ignore.
var argumentLevels = map[string]int{
	queuearg.DeliveryRate:       meta.LevelDeliveryRate,
	queuearg.GroupHeader:        meta.LevelKeyOrder,
	queuearg.AtomicTransactions: meta.LevelAtomicTransactions,
	queuearg.KeepAcknowledged:   meta.LevelTrash,
}

// CheckLevel refuses the queue arguments or policy keys that need a higher feature level than the cluster's.
// prefix turns a key into the argument's name: it is "x-" for a policy, and empty for arguments.
func CheckLevel(v *meta.View, prefix string, t mq.Table) error {
	for _, f := range t {
		if err := meta.CheckFeature(v, f.Key, argumentLevels[prefix+f.Key]); err != nil {
			return err
		}
	}
	return nil
}
