package api

// BudgetAccount is one component's share of a node's memory budget.
type BudgetAccount struct {
	Holder    string `json:"holder"`     // the name of the component
	Used      int64  `json:"used"`       // bytes
	Limit     int64  `json:"limit"`      // bytes; 0 if only the memory alarm limits the component
	Waiting   int    `json:"waiting"`    // operations that wait for space
	StalledMs int64  `json:"stalled_ms"` // time spent full without freeing any memory
}
