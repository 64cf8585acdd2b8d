// Simplified Chinese for MQTT.

/** @type {Record<string, string>} */
export default {
	'Client ID': '客户端 ID',
	'Expires': '过期时间',
	'New subscribers will not receive this message.': '新的订阅者将不会收到此消息。',
	'Payload': '负载',
	'Retained messages': '保留消息',
	'Sessions': '会话',
	'Start of a client ID': '客户端 ID 的开头',
	'Subscriptions': '订阅',
	'The client will be disconnected, and its subscriptions and messages will be lost.': '该客户端将被断开，其订阅和消息将丢失。',
	'Topic': '主题',
	'Topic filter, such as home/#': '主题过滤器，例如 home/#',
	'offline': '离线',
	'with the connection': '随连接结束',
	'The list of sessions needs the tag monitoring.': '查看会话列表需要 monitoring 标签。',
};
