package main

// exemptions lists the operations and limits that the schedules need not reach, by reason.
func exemptions() map[string][]string {
	return map[string][]string{
		"it changes no queue and no stream": {
			"meta.opIfVersion", "meta.opOldPasswordPut", "meta.opPasswordRotate", "meta.opTopicClear", "meta.opUserPassword",
		},
		"the MQTT schedules apply it, but it is the default action, which has no branch of its own": {"queue.Put"},
		"the MQTT schedules have no operator who deletes retained messages":                         {"queue.DeletePrefix"},
		"the MQTT schedules leave too little garbage for a rewrite of a compacted queue":            {"queue.Rewrite", "queue.EndRewrite"},
		"the stream schedules delete super streams only with their vhost":                           {"meta.opIfSameExchange"},
		"only an older build proposes it": {
			"queue.Narrow", "meta.opQueueLeave", "meta.opQueueDeleteIf", "meta.opDeleteRedeclared",
		},
		"no schedule declares an exclusive queue with a name that the broker makes": {
			"meta.opReserve", "meta.opRelease",
		},
		"each client awaits the response to a declaration; a property test compares both ways": {"meta.opSequence"},
		"it needs an undo that outlasts the deletion of its destination, which is too rare for these seeds": {
			"queue.partCancelRecall", "meta.opTrashStop",
		},
		"it needs the undo of a binding whose other end is in the trash, which is too rare for these seeds": {"meta.opTrashBindings"},
		"it needs a promotion during the first copy, which is too rare for these seeds":                     {"queue.MirrorSalvage"},
		"it needs a recurring entry that outlives its retention; the tests of the trash have one":           {"queue.partEraseOldest"},
		"it takes a million keys of links in one queue":                                                     {"queue.claimsWeightMax"},
		"it takes over a thousand deleted queues in one group":                                              {"queue.deletionsKept", "queue.tombstonesMax"},
		"it takes 65 sources of deduplicated messages for one queue":                                        {"queue.windowsMax"},
	}
}
