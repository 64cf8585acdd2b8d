// Simplified Chinese for streams.

/** @type {Record<string, string>} */
export default {
	'A stream keeps its messages after they are read, until x-max-age or x-max-length-bytes removes them.': '流中的消息在被读取后仍会保留，直到因 x-max-age 或 x-max-length-bytes 被删除。',
	'Delete stream': '删除流',
	'Earlier': '更早',
	'For example 1200, 2026-05-17 14:30 or 90min ago': '例如 1200、2026-05-17 14:30 或 90min ago',
	'Go to offset or time': '跳转到偏移量或时间',
	'Later': '更晚',
	'Later messages': '之后的消息',
	'Newest': '最新',
	'Next offset': '下一个偏移量',
	'No offset is stored.': '没有已保存的偏移量。',
	'Offset': '偏移量',
	'Offset or local time': '偏移量或本地时间',
	'Offsets': '偏移量范围',
	'Readers': '读取者',
	'Segments': '段文件',
	'Show messages': '显示消息',
	'Stored offsets': '已保存的偏移量',
	'Stream': '流',
	'The stream is empty.': '此流为空。',
	'This stream has no readers.': '此流没有读取者。',
	'keeps all messages': '保留所有消息',
	'removes old segments beyond {limits}': '超过 {limits} 时删除旧的段文件',
	'stream': '流',
	'{n} of {all} are shown.': '显示 {all} 项中的 {n} 项。',
};
