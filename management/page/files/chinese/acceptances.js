// Simplified Chinese for accepted findings.

/** @type {Record<string, string>} */
export default {
	'Accept…': '接受…',
	'Accept finding': '接受诊断结果',
	'A regular expression for names. Leave empty for this object only.': '匹配名称的正则表达式。留空则仅限此对象。',
	'Note': '备注',
	'until {time}': '至 {time}',
	'for good': '永久有效',
	'Accepted by {user} {term}': '已由 {user} 接受，{term}',
	'Accepted': '已接受',
	'Withdraw': '撤回',
	'Finding': '诊断类型',
	'Name or pattern': '名称或模式',
	'Acceptances': '已接受的诊断结果',
	'Accepted {term}.': '已接受，{term}。',
	'For example 90min, 1w, tomorrow 09:00 or forever.': '例如 90min、1w、tomorrow 09:00 或 forever（永久）。',
};
