package diagnosis

import "warren/management/api"

// fitnessFindings reports a node that leaves leadership to others. unfit is nil if the node is fit.
func fitnessFindings(m *api.Member, unfit *api.Unfit) []Finding {
	if unfit == nil {
		return nil
	}
	level, text, advice := Warning, textUnfitRecovering, adviceUnfitRecovering
	verb := "status"
	switch {
	case unfit.Recovering:
		level = Notice
	case unfit.Reason == api.UnfitDiskAlarm:
		text, advice = textUnfitDiskAlarm, adviceDiskAlarm
	case unfit.Reason == api.UnfitSlowDisk:
		text, advice, verb = textUnfitSlowDisk, adviceUnfitSlowDisk, "drain"
	case unfit.Reason == api.UnfitStalls:
		text, advice, verb = textUnfitStalls, adviceUnfitStalls, "drain"
	}
	return []Finding{nodeFinding(m, NodeUnfit, level, text, Values{"reason": string(unfit.Reason)}).withAdvice(advice, nodeCommand(m, verb))}
}
